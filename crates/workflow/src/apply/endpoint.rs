//! Finds out what the cluster file's endpoint stands for.

use etcdha_host::files::FileError;
use etcdha_inventory::nodes::NameUse;
use etcdha_planner::commands::apply::endpoint::shared_endpoint;

use super::resolve::name_use;
use crate::Cluster;

/// Asks the nodes what the cluster file's endpoint stands for, unless the front end serves it.
pub(crate) fn observe_name(spec: &Cluster) -> Result<NameUse, FileError> {
    let endpoint = shared_endpoint(spec).filter(|_| spec.frontend.vip.is_none());
    endpoint.map_or(Ok(NameUse::Shared), |endpoint| name_use(spec, &endpoint))
}
