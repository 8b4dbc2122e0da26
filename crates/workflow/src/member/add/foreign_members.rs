//! Finds declared members that are not listed, are not joining, and hold another cluster's data.
//!
//! A cluster file may mix two clusters. That is detected while all endpoints respond, but if one
//! cluster is down, the other would be mistaken for the intended one.

use etcdha_clients::etcd::ClusterView;
use etcdha_host::files::FileError;
use etcdha_host::node::DataDirState;
use etcdha_inventory::matching::is_listed_as;
use etcdha_model::{ClusterId, NodeName};

use super::MemberAddRequest;
use crate::node;

/// Returns each such member with the ID of the cluster whose data it holds.
pub(super) fn foreign_members(
    request: &MemberAddRequest,
    view: &ClusterView,
) -> Result<Vec<(NodeName, ClusterId)>, FileError> {
    let spec = &request.spec;
    let mut found = Vec::new();
    for member in spec.etcd_members() {
        let mut listed = view.members.iter();
        if request.names.contains(&member.name)
            || listed.any(|listed| is_listed_as(spec, member, listed))
        {
            continue;
        }
        for node in node::identity::reachable(spec, [member]) {
            let held = node.data_dir(&spec.etcd.data_dir)?;
            if let DataDirState::Member { cluster_id, .. } = held
                && cluster_id != view.cluster_id
            {
                found.push((member.name.clone(), cluster_id));
            }
        }
    }
    Ok(found)
}
