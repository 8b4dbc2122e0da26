//! Moves kubeadm's address of a node along with its member.
//!
//! kubeadm has one address for a node's apiserver and its etcd. If it kept the old one, the next
//! upgrade would move etcd back. It will also reach the apiserver at the new one, so the
//! apiserver's certificate must include it by then.

use std::net::IpAddr;

use etcdha_inventory::apiserver_manifest::FoundManifest;
use etcdha_manifest::node_address::node_address;
use etcdha_model::etcd::MemberView;
use etcdha_model::{Host, MemberSpec};

use crate::ObserveError;
use crate::apiserver::nodes::find_manifest;
use crate::request::MemberUpdateRequest;

/// Whether kubeadm knows the node by the member's old address. It may not, if etcd has a network of
/// its own.
pub(super) fn kubeadm_address_moves(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
    listed: Option<&MemberView>,
) -> Result<bool, ObserveError> {
    let spec = &request.spec;
    let FoundManifest::One(manifest) = find_manifest(&spec.node(member), member, spec)? else {
        return Ok(false);
    };
    let is_former_address = |address: IpAddr| {
        let mut urls = listed.iter().flat_map(|member| &member.info.peer_urls);
        // After a killed run, only the cluster file still has the old address.
        let is_declared =
            request.declaration.is_some() && member.extra_addresses.first() == Some(&address);
        is_declared || urls.any(|url| url.0.host == Host::Ip(address))
    };
    Ok(node_address(&manifest.text)
        .is_some_and(|known| known.ip() != member.address && is_former_address(known.ip())))
}
