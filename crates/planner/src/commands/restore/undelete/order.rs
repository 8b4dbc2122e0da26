//! Orders the objects, so that each is created after its owners and after what its pods need.

use std::collections::{BTreeMap, HashMap};

use etcdha_model::some_of;
use etcdha_steps::{Action, ObjectOperation, ObjectWrite, RestoreObjects};

use super::Planned;

/// No real chain of owners is longer. This ends the search if they form a cycle.
const MAX_DEPTH: usize = 10;

/// Each write comes with the earliest round in which its kind can be created.
pub(super) fn add_steps(
    mut writes: Vec<(ObjectOperation, usize, ObjectWrite)>,
    planned: &mut Planned,
) {
    for depth in 0..=MAX_DEPTH {
        let created = writes
            .iter()
            .filter(|(it, ..)| *it == ObjectOperation::Create);
        let rounds: HashMap<_, _> = created
            .map(|(_, round, it)| (it.uid.clone(), *round))
            .collect();
        let mut has_moved = false;
        for (_, round, write) in &mut writes {
            let owners = write.owners.iter().filter_map(|it| rounds.get(&it.uid));
            let earliest = owners.max().map_or(0, |round| round + 1);
            if earliest <= *round || write.finish.as_ref().is_some_and(|it| it.adds_owners) {
                continue;
            }
            (*round, has_moved) = (earliest, true);
            if depth == MAX_DEPTH {
                let finish = write.finish.get_or_insert_default();
                (finish.adds_owners, finish.is_last) = (true, true);
            }
        }
        if !has_moved {
            break;
        }
    }
    let mut batches = BTreeMap::<_, Vec<_>>::new();
    for (operation, round, write) in writes {
        tracing::info!(?operation, "{}", write.id);
        let mut add = |operation, round, write: ObjectWrite| {
            // A namespace is completed last, because its label shows that the run has not ended.
            let place = (
                operation,
                round,
                write.id.is("", "Namespace"),
                write.id.kind.clone(),
            );
            batches.entry(place).or_default().push(write);
        };
        let is_finished_last = write.finish.as_ref().is_some_and(|it| it.is_last);
        if operation == ObjectOperation::Create && is_finished_last {
            add(ObjectOperation::Finish, 0, write.clone());
        }
        let round = if operation == ObjectOperation::Create {
            round
        } else {
            0
        };
        add(operation, round, write);
    }
    for ((operation, _, _, object_kind), batch) in batches {
        let names = Vec::from_iter(batch.iter().map(|write| write.id.full_name()));
        planned.push(Action::RestoreObjects(RestoreObjects {
            operation,
            batch: planned.batches.len(),
            object_kind,
            examples: some_of(names.iter().map(String::as_str)),
        }));
        planned.batches.push(batch);
    }
}
