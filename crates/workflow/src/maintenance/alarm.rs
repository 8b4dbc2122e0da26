//! `alarm list` and `alarm disarm`.

use std::collections::BTreeSet;

use etcdha_clients::etcd::{
    Alarm, ClusterAccess, ClusterError, ClusterView, Connection, NOSPACE, observe_settled,
    verify_consistency,
};
use etcdha_model::{ClusterSpec, RefusalId};
use etcdha_plan::{Action, Disarm, Plan, Step, Target};
use etcdha_planner::guards::health::{alarm_fix, no_quorum};

use crate::{ObserveError, Refusal};

/// Observes the cluster. Unlike other observations, it fails if the alarms can't be listed.
///
/// # Errors
/// No quorum answers.
pub async fn observe(access: &ClusterAccess) -> Result<ClusterView, ObserveError> {
    let mut view = observe_settled(access).await?;
    if !view.has_quorum {
        return Err(no_quorum(view.ignoring_nospace().quorum_status()).into());
    }
    let alarms = Connection::to_any(&view.live_endpoints(), access)
        .await?
        .alarms()
        .await?;
    view.alarms = alarms
        .into_iter()
        .map(|(member, kind)| Alarm { member, kind })
        .collect();
    Ok(view)
}

/// Plans to disarm all alarms.
///
/// # Errors
/// A member would then serve damaged data.
pub async fn plan_disarm(spec: &ClusterSpec, access: &ClusterAccess) -> Result<Plan, ObserveError> {
    let view = observe(access).await?;
    let mut plan = Plan {
        command: "alarm disarm".to_owned(),
        headline: format!("disarm the alarms of cluster {}", spec.name),
        ..Plan::default()
    };
    if let Some(alarm) = view.alarms.iter().find(|it| it.kind != NOSPACE) {
        match verify_consistency(access, &view.live_endpoints()).await {
            Err(error @ ClusterError::Inconsistent { .. }) => {
                return Err(Refusal::new(
                    RefusalId::AlarmRaised,
                    error.to_string(),
                    alarm_fix(&view, alarm),
                )
                .into());
            }
            found => plan
                .checked
                .push(format!("the members that answer: {}", found?)),
        }
    }
    let kinds = Vec::from_iter(BTreeSet::from_iter(
        view.alarms.into_iter().map(|it| it.kind),
    ));
    if !kinds.is_empty() {
        plan.steps
            .push(Step::new(Target::Cluster, Action::Disarm(Disarm { kinds })));
    }
    Ok(plan)
}
