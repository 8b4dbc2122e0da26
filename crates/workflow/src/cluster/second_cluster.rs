//! Observes a cluster some of whose hosts may run a second one.

use etcdha_clients::etcd::{ClusterAccess, ClusterError, ClusterView, observe_all_settled};
use etcdha_inventory::PendingRemovals;
use etcdha_model::ClusterSpec;
use etcdha_planner::examine::second_cluster::explain;

/// Observes the real cluster for a command that can stop such hosts.
///
/// # Errors
/// [`ClusterError::SeveralClusters`] if an unrelated cluster responds, too.
pub async fn observe(
    spec: &ClusterSpec,
    access: &ClusterAccess,
    earlier: &PendingRemovals,
) -> Result<ClusterView, ClusterError> {
    let view = observe_all_settled(access, earlier.restored).await?;
    let mut foreign = view.foreign();
    if foreign.any(|other| explain(spec, &view, earlier, other).is_none()) {
        return Err(view.several_clusters(access));
    }
    drop(foreign);
    Ok(view)
}
