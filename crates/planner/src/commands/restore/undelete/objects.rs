//! Decides for each object whether it is created, replaced, completed or left alone.

use std::collections::{BTreeMap, HashSet};

use etcdha_formats::snapshot::objects::ObjectSummary;
use etcdha_inventory::undeleting::{EarlierObject, Objects};
use etcdha_model::kubernetes::ObjectId;
use etcdha_model::some_of;
use etcdha_steps::{Finish, ObjectOperation, ObjectWrite};
use serde_json::json;

use super::kinds::{self, Kinds};
use super::{Notes, Planned, Undelete, order};

/// Returns the objects that are named, and those without which they would not work.
pub fn wanted(facts: &Objects) -> Vec<&EarlierObject> {
    let earlier = &facts.earlier;
    let named = earlier.iter().filter(|it| it.is_named);
    let mut uids: HashSet<&str> = named.map(|it| it.summary.uid.as_str()).collect();
    if facts.includes_dependents {
        add_dependents(earlier, &mut uids);
    }
    // What a controller makes again would get other UIDs, and so would its own dependents.
    let is_remade =
        |it: &&EarlierObject| it.summary.is_derived || kinds::is_controlled_pod(&it.summary);
    let remade = earlier.iter().filter(is_remade);
    let mut remade = remade.map(|it| it.summary.uid.as_str()).collect();
    add_dependents(earlier, &mut remade);
    uids.retain(|uid| !remade.contains(uid));
    let selected = earlier
        .iter()
        .filter(|it| uids.contains(it.summary.uid.as_str()));
    let needed: HashSet<_> = selected.flat_map(|it| kinds::needs(&it.summary)).collect();
    let is_wanted = |it: &&EarlierObject| {
        uids.contains(it.summary.uid.as_str()) || needed.contains(&it.summary.id)
    };
    earlier.iter().filter(is_wanted).collect()
}

fn add_dependents<'a>(earlier: &'a [EarlierObject], uids: &mut HashSet<&'a str>) {
    let mut known = 0;
    while known != uids.len() {
        known = uids.len();
        for EarlierObject { summary, .. } in earlier {
            if summary
                .owners
                .iter()
                .any(|it| uids.contains(it.uid.as_str()))
            {
                uids.insert(&summary.uid);
            }
        }
    }
}

/// Returns the objects that `--replace` writes if they differ, each with whether its values are secret.
pub fn replaceable(facts: &Objects) -> Vec<(ObjectWrite, bool)> {
    let candidates = facts.earlier.iter().filter(|object| {
        let live = facts.existing(&object.summary.id);
        object.is_named
            && kinds::can_be_replaced(&object.summary)
            && live.is_some_and(|it| !it.is_unfinished && !it.is_being_deleted)
    });
    let writes = candidates.filter_map(|object| {
        let summary = &object.summary;
        let write = ObjectWrite {
            patch: kinds::patch_for_replacement(summary),
            ..unchanged_write(facts, object)?
        };
        Some((write, summary.was_encrypted || summary.id.is("", "Secret")))
    });
    writes.collect()
}

/// Returns `None` if the apiserver does not serve the object's kind.
fn unchanged_write(facts: &Objects, object: &EarlierObject) -> Option<ObjectWrite> {
    let summary = &object.summary;
    let resource = facts.resource(&summary.api_version, &summary.id.kind)?;
    Some(ObjectWrite {
        id: summary.id.clone(),
        stored: object.stored.clone(),
        uid: summary.uid.clone(),
        collection: resource.collection(&summary.id.namespace),
        path: resource.path(&summary.id),
        patch: json!({}),
        ..ObjectWrite::default()
    })
}

pub(super) fn add(request: &Undelete, facts: &Objects, planned: &mut Planned, notes: &mut Notes) {
    for (why, keys) in &facts.unreadable {
        planned.lost += keys.len();
        for key in keys {
            notes.add(format!("These can't come back, because {why}"), key.clone());
        }
    }
    if facts.includes_dependents && wanted(facts).is_empty() {
        for object in facts.earlier.iter().filter(|it| it.is_named) {
            notes.add(kinds::LEFT_TO_CONTROLLER, object.summary.id.to_string());
        }
    }
    let mut deciding = Deciding {
        request,
        facts,
        kinds: Kinds::new(facts),
        planned,
        notes,
        writes: Vec::new(),
        existing: BTreeMap::new(),
    };
    let replaceable = replaceable(facts).into_iter();
    let mut replaceable: BTreeMap<_, _> = replaceable.map(|(it, _)| (it.id.clone(), it)).collect();
    let mut missing = Vec::new();
    for object in wanted(facts) {
        let replacement = replaceable.remove(&object.summary.id);
        missing.extend(
            deciding
                .decide(object, replacement)
                .map(|write| (object, write)),
        );
    }
    let returning = HashSet::from_iter(missing.iter().map(|(_, write)| write.uid.clone()));
    for (object, write) in missing {
        deciding.create(&object.summary, write, &returning);
    }
    let Deciding {
        writes, existing, ..
    } = deciding;
    if !existing.is_empty() {
        let kinds = existing
            .iter()
            .map(|(kind, names)| format!("{kind} {}", some_of(names.iter().map(String::as_str))));
        let kinds = Vec::from_iter(kinds).join("; ");
        planned
            .plan
            .notes
            .push(format!("These exist, and are left alone: {kinds}."));
    }
    order::add_steps(writes, planned);
}

struct Deciding<'a> {
    request: &'a Undelete,
    facts: &'a Objects,
    kinds: Kinds<'a>,
    planned: &'a mut Planned,
    notes: &'a mut Notes,
    writes: Vec<(ObjectOperation, usize, ObjectWrite)>,
    /// The names of the objects that are left alone, by their kind.
    existing: BTreeMap<String, Vec<String>>,
}

impl Deciding<'_> {
    fn lose(&mut self, why: impl Into<String>, id: &ObjectId) {
        self.planned.lost += 1;
        self.notes.add(why, id.to_string());
    }

    /// Returns the object if it has to be created or completed.
    fn decide(
        &mut self,
        object: &EarlierObject,
        replacement: Option<ObjectWrite>,
    ) -> Option<ObjectWrite> {
        let (summary, id) = (&object.summary, &object.summary.id);
        let Some(write) = unchanged_write(self.facts, object) else {
            self.lose(kinds::why_not_served(summary), id);
            return None;
        };
        match self.facts.existing(id) {
            Some(live) if live.is_being_deleted => {
                self.lose(
                    "These are still being deleted. Run this again when they are gone",
                    id,
                );
            }
            Some(live) => {
                self.planned
                    .uids
                    .insert(summary.uid.clone(), live.uid.clone());
                if live.is_unfinished || self.kinds.replaces_default(id) {
                    return Some(write);
                }
                // An earlier run may have created it, and have seen that it does not work.
                let is_bound = summary.id.is("", "PersistentVolumeClaim")
                    && summary.details["status"]["phase"] == "Bound";
                self.planned
                    .expectations
                    .extend(kinds::expectation(summary, &write, is_bound));
                self.keep_or_replace(object, replacement);
            }
            None if self.kinds.is_left_out(summary, self.notes) => {}
            None => return Some(write),
        }
        None
    }

    fn keep_or_replace(&mut self, object: &EarlierObject, replacement: Option<ObjectWrite>) {
        let id = &object.summary.id;
        match replacement.zip(self.facts.differences.get(id)) {
            Some((write, Ok(fields))) if !fields.is_empty() => {
                let lines = fields.iter().map(|field| format!("{id}: {field}"));
                self.planned.plan.replaced_values.extend(lines);
                self.writes.push((ObjectOperation::Replace, 0, write));
            }
            Some((_, Err(why))) => {
                self.planned
                    .plan
                    .replaced_values
                    .push(format!("{id}: {why}"));
                self.lose("The API rejects the earlier version of these", id);
            }
            _ if object.is_named => {
                tracing::info!("it exists, and is left alone: {id}");
                self.existing
                    .entry(id.kind.clone())
                    .or_default()
                    .push(id.name.clone());
            }
            _ => {}
        }
    }

    /// `returning` has the former UIDs of all objects that this run creates or completes.
    fn create(
        &mut self,
        summary: &ObjectSummary,
        mut write: ObjectWrite,
        returning: &HashSet<String>,
    ) {
        let id = &summary.id;
        self.add_owners(summary, &mut write, returning);
        let is_unfinished = self.facts.existing(id).is_some_and(|it| it.is_unfinished);
        let mut unused = Notes::default();
        let notes = if is_unfinished {
            &mut unused
        } else {
            &mut *self.notes
        };
        let mut finish = self.kinds.adapt(summary, &mut write, returning, notes);
        // A claim that comes back empty has lost its data.
        let had_volume = summary.details["spec"]["volumeName"].is_string();
        self.planned.lost += usize::from(had_volume && write.volume.is_none() && !is_unfinished);
        finish.restores_managers = summary.was_applied;
        finish.is_last |= is_unfinished;
        finish.adds_owners |= is_unfinished && !write.owners.is_empty();
        write.finish = (finish != Finish::default()).then_some(finish);
        self.planned.expectations.extend(kinds::expectation(
            summary,
            &write,
            write.volume.is_some(),
        ));
        if id.is("", "Namespace") && self.facts.is_doomed(id) {
            let waiting = ObjectOperation::AwaitRemoval(self.request.wait_seconds);
            self.writes.push((waiting, 0, write.clone()));
        }
        let operation = if is_unfinished {
            ObjectOperation::Finish
        } else {
            ObjectOperation::Create
        };
        self.writes.push((operation, kinds::rank(summary), write));
    }

    fn add_owners(
        &mut self,
        summary: &ObjectSummary,
        write: &mut ObjectWrite,
        returning: &HashSet<String>,
    ) {
        for owner in &summary.owners {
            let id = self.facts.owner_id(owner, &summary.id.namespace);
            match self.facts.existing(&id).filter(|it| !it.is_being_deleted) {
                Some(live) => drop(
                    self.planned
                        .uids
                        .insert(owner.uid.clone(), live.uid.clone()),
                ),
                None if returning.contains(&owner.uid) => {}
                None => {
                    let sentence =
                        format!("These come back without their owner, {id}, which is gone");
                    self.notes.add(sentence, summary.id.to_string());
                    continue;
                }
            }
            write.owners.push(owner.clone());
        }
    }
}
