//! Asks at the end of `apply` whether any one master may die.

use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, ClusterError};
use jiff::Timestamp;
use tokio::time::{Instant, sleep};

use super::endpoint::shared_endpoint;
use super::{observe, preflight};
use crate::cluster::inspect::observe_status;
use crate::control_plane::{self, ControlPlaneStatus};
use crate::findings::{Finding, FindingId};
use crate::run::Run;
use crate::{Cluster, apiserver};

/// How long the new nodes get to start their pods, and the front ends to notice their apiservers.
const SETTLE: Duration = Duration::from_secs(60);

/// How long a problem must last otherwise: a busy apiserver fails a single check now and then.
const CONFIRM: Duration = Duration::from_secs(3);

const INTERVAL: Duration = Duration::from_millis(500);

/// Evaluates the control plane as `status` does; `None` if it has no apiserver. A member or an
/// apiserver that is down is a problem even if the others would outlive another failure.
///
/// # Errors
/// No member of etcd answers.
pub async fn verify(
    spec: &Cluster,
    access: &ClusterAccess,
    run: &Run,
    has_changed: bool,
) -> Result<Option<ControlPlaneStatus>, ClusterError> {
    let (begin, receipts) = (Instant::now(), run.receipts());
    let is_up = |master| spec.host(master).login_error().is_none();
    let may_settle = has_changed && spec.control_planes().all(is_up);
    let timeout = if may_settle { SETTLE } else { CONFIRM };
    loop {
        let now = Timestamp::now();
        let rows = apiserver::status::observe(spec, access, None, now).await;
        let etcd = observe_status(access, Some(spec), None, &receipts, None, now).await?;
        let facts = control_plane::observe(spec, &rows.apiservers, None, access.timeout, now).await;
        let Some(facts) = facts else { return Ok(None) };
        let mut status = control_plane::evaluate(spec, &etcd, &facts);
        let members = etcd
            .members
            .iter()
            .filter(|it| it.unhealthy_reason.is_some());
        let members = members.map(|row| {
            let message = format!("the etcd member of {} is down", row.label());
            Finding::new(FindingId::MemberDown, message)
        });
        let apiservers = rows.apiservers.iter().filter(|row| row.ready.is_err());
        let apiservers = apiservers.map(|row| {
            let message = format!("the apiserver of {} is not ready", row.node);
            Finding::new(FindingId::ApiserverDown, message)
        });
        for outage in members.chain(apiservers) {
            status
                .problems
                .push(outage.with_fix("etcdha status says what to do"));
        }
        let is_settled = status.problems.is_empty() && !status.has_unanswered;
        if is_settled || begin.elapsed() > timeout {
            return Ok(Some(status));
        }
        sleep(INTERVAL).await;
    }
}

/// Returns a warning for each setting of a workload that names a master, or for the failure to look.
pub async fn dependents(spec: &Cluster, timeout: Duration) -> Vec<String> {
    if shared_endpoint(spec).is_none() {
        return Vec::new();
    }
    let found = match observe::find_source(spec, &preflight::reachable(spec), timeout).await {
        Ok((.., access)) => control_plane::pinned_workloads(spec, &access)
            .await
            .map_err(|error| error.to_string()),
        Err(_) => Err("no apiserver can be used".to_owned()),
    };
    found.unwrap_or_else(|why| {
        vec![format!(
            "the settings of DaemonSets and Deployments were not checked: {why}"
        )]
    })
}
