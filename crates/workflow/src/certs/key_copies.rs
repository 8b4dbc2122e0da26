//! Finds out which hosts of an external etcd have the CA's key.
//!
//! No host can join without that key, so a single copy makes its host irreplaceable. kubeadm gives
//! each master a copy, and etcdha does the same for the members whose units it writes.

use etcdha_host::{parallel_map, stat};
use etcdha_inventory::joining::CaKeyCopies;
use etcdha_model::Topology;
use etcdha_pki::ca_paths_of;

use crate::Cluster;
use crate::hosts::ca_location::{ca_files, on_node};

/// Returns `None` if the key is on no member's host, or if the masters take care of it.
pub(crate) fn observe(spec: &Cluster) -> Option<CaKeyCopies> {
    if spec.topology != Topology::External || !spec.etcd.has_tls() {
        return None;
    }
    let (source, path) = on_node(spec, &ca_files(&spec.pki).key)?;
    let can_send = spec.host(spec.member(&source)?).can_run();
    // A host that can't be read does not count as a copy.
    let holders = parallel_map(spec.all_but_workers(), |member| {
        let has_key = stat::has_content(spec.node(member).path(&path)).unwrap_or(false);
        has_key.then(|| member.name.clone())
    });
    Some(CaKeyCopies {
        may_be_copied: can_send && are_on_members(spec),
        holders: holders.into_iter().flatten().collect(),
        source,
        path,
    })
}

/// True if the CA of an external etcd lies among a member's own certificates, where every other
/// member has a place for a copy.
pub(super) fn are_on_members(spec: &Cluster) -> bool {
    let usual = spec.pki.host_dir.join(ca_paths_of(&spec.pki).key);
    spec.topology == Topology::External
        && on_node(spec, &ca_files(&spec.pki).key).is_some_and(|(_, path)| path == usual)
}
