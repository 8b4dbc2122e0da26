//! The `/etc/hosts` entry for the control plane's name: on a worker it resolves to the virtual
//! address, on a master to the master itself.

use std::net::IpAddr;
use std::path::PathBuf;

use etcdha_manifest::frontend::hosts::{self, BlockKind, HostName, HostsError};
use etcdha_manifest::frontend::hosts_lines;
use etcdha_model::{ClusterSpec, Host, MemberSpec, NodeName, Refusal, RefusalId, Role};

use super::NodeFile;

/// The file.
pub const HOSTS: &str = "/etc/hosts";

/// Returns the entries of a node's block; empty if the control plane endpoint is an IP address, or
/// there is no virtual address. A master uses its own apiserver, which works whenever the node
/// does. Until it has one (`serves` is false), it is balanced like a worker. A master is never
/// pointed at another master.
pub fn names(spec: &ClusterSpec, member: &MemberSpec, serves: bool) -> Vec<HostName> {
    let endpoint = spec.control_plane_endpoint();
    let Some(Host::Dns(name)) = endpoint.map(|endpoint| endpoint.host) else {
        return Vec::new();
    };
    let vips = spec
        .frontend
        .vip
        .into_iter()
        .chain(spec.frontend.second_vip);
    let addresses: Vec<_> = if serves {
        member.addresses().collect()
    } else {
        vips.collect()
    };
    let mut families = [false; 2];
    let one_of_each = addresses
        .into_iter()
        .filter(|ip| !std::mem::replace(&mut families[usize::from(ip.is_ipv4())], true));
    one_of_each
        .map(|address| HostName {
            address,
            name: name.clone(),
        })
        .collect()
}

/// True if the endpoint and the apiservers use the same port. Only then can the name resolve to a
/// master itself.
fn is_direct(spec: &ClusterSpec) -> bool {
    let endpoint = spec.control_plane_endpoint();
    endpoint.is_none_or(|endpoint| endpoint.port == spec.apiserver.port)
}

/// Returns the refusal `endpoint-port-differs` if the endpoint resolves to a virtual address but
/// has a different port from the virtual service.
pub fn port_differs(spec: &ClusterSpec) -> Option<Refusal> {
    let port = spec.frontend.port.unwrap_or(spec.apiserver.port);
    let endpoint = spec.control_plane_endpoint()?;
    let is_virtual = match &endpoint.host {
        Host::Dns(_) => spec.frontend.vip.is_some(),
        Host::Ip(ip) => [spec.frontend.vip, spec.frontend.second_vip].contains(&Some(*ip)),
    };
    if endpoint.port == port || !is_virtual {
        return None;
    }
    let what = format!(
        "apiserver.controlPlaneEndpoint is {endpoint}, and the virtual address listens on port {port}."
    );
    let fix = format!(
        "set frontend.port to {}, or the endpoint's port to {port}",
        endpoint.port
    );
    Some(Refusal::new(RefusalId::EndpointPortDiffers, what, fix))
}

/// True if the control plane's name resolves to the node itself: a master that has an apiserver
/// (`serves`), or is about to get one from `kubeadm init`.
pub fn resolves_to_self(spec: &ClusterSpec, member: &MemberSpec, serves: bool) -> bool {
    member.roles.contains(&Role::ControlPlane) && is_direct(spec) && serves
}

/// True for the node on which `kubeadm init` runs, if the cluster does not exist yet.
pub fn is_first_master(spec: &ClusterSpec, member: &MemberSpec) -> bool {
    let first = spec.control_planes().next();
    first.is_some_and(|first| first.name == member.name)
}

/// Returns the refusal `hosts-name-taken` if another line maps a name to a different address,
/// because the first line wins.
///
/// # Errors
/// If a block marker lacks its counterpart.
pub fn name_conflict(
    part: BlockKind,
    node: &NodeName,
    found: &[u8],
    names: &[HostName],
) -> Result<Option<Refusal>, HostsError> {
    let conflicts = hosts::conflicts(part, found, names)?;
    Ok(conflicts.first().map(|conflict| {
        let what = format!(
            "{node}: line {} of {HOSTS} maps {} to {}",
            conflict.line, conflict.name, conflict.address
        );
        let fix = "remove that line: the block of etcdha takes its place";
        Refusal::new(RefusalId::HostsNameTaken, what, fix)
    }))
}

/// Returns the hosts file in which no line outside the block maps one of the names to a master.
///
/// # Errors
/// If a block marker lacks its counterpart.
pub fn without_masters_lines(
    spec: &ClusterSpec,
    found: &[u8],
    names: &[HostName],
) -> Result<Vec<u8>, HostsError> {
    let is_masters = |address: IpAddr| {
        let mut masters = spec.control_planes().chain(&spec.absent);
        address.is_loopback() || masters.any(|master| master.addresses().any(|own| own == address))
    };
    let mut conflicts = hosts::conflicts(BlockKind::Frontend, found, names)?;
    conflicts.retain(|conflict| conflict.address.parse().is_ok_and(is_masters));
    Ok(hosts_lines::take_over(found, &conflicts))
}

/// Returns the hosts file with `names` in its block, or without the block if `names` is empty.
///
/// # Errors
/// If a block marker lacks its counterpart.
pub fn hosts(found: &[u8], names: &[HostName]) -> Result<NodeFile, HostsError> {
    let bytes = match names {
        [] => hosts_lines::give_back(&hosts::without_block(BlockKind::Frontend, found)?),
        names => hosts::with_block(BlockKind::Frontend, found, names)?,
    };
    let what = match names {
        [] => "/etc/hosts without its block".to_owned(),
        [first, ..] => format!("/etc/hosts ({} is {})", first.name, first.address),
    };
    Ok(NodeFile {
        path: PathBuf::from(HOSTS),
        mode: 0o644,
        contents: bytes.into(),
        what,
    })
}
