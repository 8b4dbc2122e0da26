//! Collects the facts for `etcd disarm`.

use etcdha_clients::etcd::{ClusterAccess, Connection, observe_settled, verify_consistency};
use etcdha_inventory::{Fact, Inventory};
use etcdha_model::ClusterSpec;
use etcdha_model::etcd::{Alarm, ClusterError, ClusterView};
use etcdha_planner::commands::{self, alarm};
use etcdha_planner::{Options, Request};
use etcdha_steps::Plan;
use jiff::Timestamp;

use crate::ObserveError;

/// Observes the cluster. Unlike other observations, it fails if the alarms can't be listed.
///
/// # Errors
/// No quorum answers.
async fn observe(access: &ClusterAccess) -> Result<ClusterView, ObserveError> {
    let mut view = observe_settled(access).await?;
    alarm::ensure_quorum(&view)?;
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
    let mut inventory = Inventory::new(Some(spec.clone()), Timestamp::now());
    if alarm::about_data(&view).is_some() {
        let comparison = match verify_consistency(access, &view.live_endpoints()).await {
            Err(error @ ClusterError::Inconsistent { .. }) => Err(error.to_string()),
            compared => Ok(compared?),
        };
        inventory.etcd_details.comparison = Fact::Known(comparison);
    }
    inventory.etcd = Fact::Known(view);
    Ok(commands::plan(
        &Request::Disarm,
        &Options::default(),
        &inventory,
    )?)
}
