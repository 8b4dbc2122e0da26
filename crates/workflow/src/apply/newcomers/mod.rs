//! Reads a running master and the hosts that join, so that the planner can compare them.

mod host;
mod model;

use etcdha_host::parallel_map;
use etcdha_inventory::nodes::{ClusterNodes, Newcomers};
use etcdha_planner::commands::apply::newcomers::compare;
pub(crate) use host::{UNUSED_SOCKET, file_for_rendering, render};

use super::ApplyRequest;
use crate::ObserveError;

/// Reads the model and the hosts that join, and compares them.
pub(super) async fn observe(
    request: &ApplyRequest,
    facts: &ClusterNodes,
) -> Result<Newcomers, ObserveError> {
    let joining: Vec<_> = facts
        .nodes
        .iter()
        .filter(|node| node.is_joining())
        .collect();
    if joining.is_empty() {
        return Ok(Newcomers::default());
    }
    let model = Box::pin(model::observe(request, facts)).await?;
    let hosts = parallel_map(joining, |node| host::observe(request, facts, &model, node));
    let hosts = hosts.into_iter().collect::<Result<Vec<_>, _>>()?;
    Ok(compare(&request.planning(), facts, &model, &hosts)?)
}
