//! Collects the facts for `compact`.

use etcdha_clients::etcd::{ClusterAccess, Connection};
use etcdha_inventory::{Fact, History};
use etcdha_planner::request::Compaction;
use etcdha_planner::{Options, Request, commands};
use etcdha_steps::Plan;

use crate::collect::{Purpose, Sources, collect};
use crate::{Cluster, ObserveError};

/// Asks for the revisions, and plans the compaction.
///
/// # Errors
/// The cluster has no quorum, or has not reached that revision.
pub async fn plan(
    spec: &Cluster,
    access: &ClusterAccess,
    compaction: Compaction,
) -> Result<Plan, ObserveError> {
    let request = Request::Compact(compaction);
    let sources = Sources::new(Purpose::Change, Some(spec), access);
    let mut inventory = collect(sources, &commands::needs(&request)).with_etcd()?;
    if let Some(view) = inventory.etcd.known().filter(|view| view.has_quorum) {
        let endpoints = view.clone().ignoring_nospace().live_endpoints();
        let connection = Connection::to_any(&endpoints, access).await?;
        let current = connection.linearizable_read().await?;
        let target = compaction.target(current);
        let is_done = target.0 <= current.0 && connection.is_compacted_to(target).await?;
        inventory.etcd_details.history = Fact::Known(History {
            current,
            compacted_to: is_done.then_some(target),
        });
    }
    Ok(commands::plan(&request, &Options::default(), &inventory)?)
}
