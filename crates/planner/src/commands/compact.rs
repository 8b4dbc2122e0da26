//! `compact`: drops old revisions.

use etcdha_inventory::Inventory;
use etcdha_model::{Refusal, RefusalId, Revision, advice};
use etcdha_steps::{Action, Compact, Plan, Step, Target};

use crate::guards::health::require_quorum;
use crate::guards::known::{require_cluster, require_present};
use crate::request::{Compaction, Request};

pub(super) fn plan(inventory: &Inventory, compaction: Compaction) -> Result<Plan, Refusal> {
    let (spec, view) = require_cluster(inventory)?;
    require_quorum(&view.clone().ignoring_nospace())?;
    let history = require_present(&inventory.etcd_details.history, "the current revision")?;
    let Revision(current) = history.current;
    let Revision(revision) = compaction.target(history.current);
    if revision > current {
        return Err(Refusal::new(
            RefusalId::RevisionAhead,
            format!("found revision {revision}, expected at most the cluster's, {current}"),
            advice!(
                "to drop all history: {}",
                Request::Compact(Compaction::Keep(0))
            ),
        ));
    }
    let mut plan = Plan {
        command: "etcd compact".to_owned(),
        headline: format!(
            "compact cluster {}, which is at revision {current}",
            spec.name
        ),
        ..Plan::default()
    };
    tracing::info!(
        current,
        revision,
        compacted_to = history.compacted_to.map(|done| done.0),
        "a compaction is due unless the history already begins at that revision"
    );
    if history.compacted_to.is_none_or(|done| done.0 < revision) {
        let action = Action::Compact(Compact { revision });
        plan.steps.push(Step::new(Target::Cluster, action));
        plan.notes.push(format!(
            "Watchers that are further behind have to list again. The files shrink only with \
                 {}.",
            Request::DEFRAGMENT
        ));
    }
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use etcdha_examples::{POD, inventory, spec_of, view};
    use etcdha_inventory::{Fact, History};

    use super::*;

    #[test]
    fn a_compaction_needs_a_quorum_and_a_revision_that_exists() {
        for (others_work, revision, expected) in [
            (true, 10, Ok(0)),
            (true, 50, Ok(1)),
            (true, 51, Err(RefusalId::RevisionAhead)),
            (false, 50, Err(RefusalId::NoQuorum)),
        ] {
            let members = view(&[(1, true), (2, others_work), (3, others_work)]);
            let mut inventory = inventory(&spec_of(3), members, POD);
            inventory.etcd_details.history = Fact::Known(History {
                current: Revision(50),
                compacted_to: Some(Revision(10)),
            });
            let planned = plan(&inventory, Compaction::To(revision));
            let steps = planned.map(|plan| plan.steps.len());
            assert_eq!(steps.map_err(|refusal| refusal.id), expected);
        }
    }
}
