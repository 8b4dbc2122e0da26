//! Asks at the end of `apply` whether any one master may die.

use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, ClusterError};
use jiff::Timestamp;
use tokio::time::{Instant, sleep};

use crate::cluster::inspect::observe_status;
use crate::control_plane::{self, ControlPlaneStatus};
use crate::run::Run;
use crate::{Cluster, apiserver};

/// How long the front ends get to notice the apiservers that have just started.
const SETTLE: Duration = Duration::from_secs(30);

const INTERVAL: Duration = Duration::from_millis(500);

/// Evaluates the control plane as `status` does; `None` if it has no apiserver. After a change, a
/// problem counts only if it lasts.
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
    loop {
        let now = Timestamp::now();
        let rows = apiserver::status::observe(spec, access, None, now).await;
        let etcd = observe_status(access, Some(spec), None, &receipts, None, now).await?;
        let facts = control_plane::observe(spec, &rows.apiservers, None, access.timeout, now).await;
        let status = facts.map(|facts| control_plane::evaluate(spec, &etcd, &facts));
        let is_weak = |it: &ControlPlaneStatus| it.masters.len() > 2 && !it.weaknesses.is_empty();
        if !may_settle || !status.as_ref().is_some_and(is_weak) || begin.elapsed() > SETTLE {
            return Ok(status);
        }
        sleep(INTERVAL).await;
    }
}
