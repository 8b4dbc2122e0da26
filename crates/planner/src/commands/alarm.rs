//! `etcd disarm`: clears the alarms with which etcd stops writes.

use std::collections::BTreeSet;

use etcdha_inventory::Inventory;
use etcdha_model::etcd::{Alarm, ClusterView, NOSPACE};
use etcdha_model::{Refusal, RefusalId};
use etcdha_steps::{Action, Disarm, Plan, Step, Target};

use crate::guards::health::{alarm_fix, no_quorum};
use crate::guards::known::{require_cluster, require_present};

/// Alarms are listed and cleared through consensus.
///
/// # Errors
/// `no-quorum`.
pub fn ensure_quorum(view: &ClusterView) -> Result<(), Refusal> {
    if view.has_quorum {
        return Ok(());
    }
    Err(no_quorum(view.clone().ignoring_nospace().quorum_status()))
}

/// Returns an alarm that may only be cleared if the members hold the same data.
pub fn about_data(view: &ClusterView) -> Option<&Alarm> {
    view.alarms.iter().find(|alarm| alarm.kind != NOSPACE)
}

pub(super) fn plan(inventory: &Inventory) -> Result<Plan, Refusal> {
    let (spec, view) = require_cluster(inventory)?;
    ensure_quorum(view)?;
    let mut plan = Plan {
        command: "etcd disarm".to_owned(),
        headline: format!("disarm the alarms of cluster {}", spec.name),
        ..Plan::default()
    };
    if let Some(alarm) = about_data(view) {
        let comparison = &inventory.etcd_details.comparison;
        match require_present(comparison, "whether the members hold the same data")? {
            Ok(equal) => plan
                .checked
                .push(format!("the members that answer: {equal}")),
            Err(difference) => {
                return Err(Refusal::new(
                    RefusalId::AlarmRaised,
                    difference,
                    alarm_fix(view, alarm),
                ));
            }
        }
    }
    let kinds: BTreeSet<_> = view.alarms.iter().map(|alarm| alarm.kind.clone()).collect();
    tracing::info!(
        ?kinds,
        compares_data = about_data(view).is_some(),
        "these alarms are raised"
    );
    if !kinds.is_empty() {
        let kinds = kinds.into_iter().collect();
        plan.steps
            .push(Step::new(Target::Cluster, Action::Disarm(Disarm { kinds })));
    }
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use etcdha_examples::{POD, inventory, spec_of, view};
    use etcdha_inventory::Fact;
    use etcdha_model::MemberId;

    use super::*;

    #[test]
    fn an_alarm_about_the_data_stays_unless_the_members_are_seen_to_agree() {
        let mut members = view(&[(1, true), (2, true), (3, true)]);
        members.alarms.push(Alarm {
            member: MemberId(1),
            kind: "CORRUPT".to_owned(),
        });
        let mut inventory = inventory(&spec_of(3), members, POD);
        let refused = |inventory: &Inventory| plan(inventory).unwrap_err().id;
        assert_eq!(refused(&inventory), RefusalId::FactUnknown);
        inventory.etcd_details.comparison = Fact::Known(Err("m1 differs".to_owned()));
        assert_eq!(refused(&inventory), RefusalId::AlarmRaised);
        inventory.etcd.known_mut().unwrap().has_quorum = false;
        assert_eq!(refused(&inventory), RefusalId::NoQuorum);
    }
}
