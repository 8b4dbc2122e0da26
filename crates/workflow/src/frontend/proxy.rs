//! Reads what the nodes have of the proxies for clients outside the cluster.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::probe::{self, ConnectResult, ProbeRequest};
use etcdha_host::{stat, systemd};
use etcdha_inventory::node_setup::{ProxyHost, Services};
use etcdha_model::{MemberSpec, OutsideProxy};
use etcdha_planner::commands::frontend::proxy::{
    KINDS, boolean_of, files_of, programs, unit_name, unit_path,
};

use super::install::has_ip_vs;
use crate::Cluster;
use crate::hosts::{program, services};

const SELINUX_FS: &str = "/sys/fs/selinux";

/// Reads a node. What an installation needs is only read if the node is to have a proxy.
pub(crate) fn observe(spec: &Cluster, member: &MemberSpec) -> Result<ProxyHost, FileError> {
    let node = spec.node(member);
    let declared = &spec.frontend.proxy;
    let mut host = ProxyHost {
        name: member.name.clone(),
        services: installed(&node)?,
        programs: BTreeSet::new(),
        booleans_off: Vec::new(),
        has_ip_vs: None,
        has_interface: true,
    };
    if declared.program.is_none() || !spec.proxy_nodes().contains(&member) {
        return Ok(host);
    }
    let binary = program::default_path(&node)?;
    let found = program::observe(&node, &binary)?;
    host.services.program = Some((binary, found));
    for path in programs() {
        if stat::exists(node.path(&path))? {
            host.programs.insert(path);
        }
    }
    host.booleans_off = booleans_off(&node)?;
    if declared.program == Some(OutsideProxy::Lvs) {
        host.has_ip_vs = has_ip_vs(&node.path("/lib/modules"))?;
    }
    let interface = declared.interface.as_deref().unwrap_or_default();
    host.has_interface = stat::exists(node.path("/proc/sys/net/ipv4/conf").join(interface))?;
    Ok(host)
}

/// Reads the proxies' files and units.
pub(crate) fn installed(node: &Node) -> Result<Services, FileError> {
    let mut found = Services::default();
    for kind in KINDS {
        services::add_files(&mut found, node, files_of(kind))?;
        if found.files.contains_key(&unit_path(kind)) {
            services::add_unit(&mut found, node, "multi-user.target", &unit_name(kind))?;
        }
    }
    Ok(found)
}

/// Returns true if some host has this address. Such a host at least refuses the connection.
pub(crate) fn is_address_taken(from: &Node, outside: SocketAddr) -> Result<bool, FileError> {
    let request = ProbeRequest {
        servers: vec![outside],
        expects_silence: true,
        ..ProbeRequest::default()
    };
    let results = probe::run(&from.host, &request)?.servers;
    Ok(matches!(
        results[..],
        [ConnectResult::Open | ConnectResult::Refused]
    ))
}

/// Returns the units of the proxies that are installed on a node, but don't run.
pub(crate) fn stopped_units(node: &Node) -> Result<Vec<String>, FileError> {
    let mut stopped = Vec::new();
    if !systemd::is_controllable(&node.host)? {
        return Ok(stopped);
    }
    for kind in KINDS {
        let unit = unit_name(kind);
        if stat::exists(node.path(unit_path(kind)))? && !systemd::is_active(&node.host, &unit)? {
            stopped.push(unit);
        }
    }
    Ok(stopped)
}

/// Returns the proxies' booleans that the host's policy has, enforces, and has turned off.
fn booleans_off(node: &Node) -> Result<Vec<&'static str>, FileError> {
    let mut off = Vec::new();
    if selinux_switch(node, "enforce")? == Some(true) {
        for boolean in KINDS.map(|kind| boolean_of(kind.program())) {
            if selinux_switch(node, &format!("booleans/{boolean}"))? == Some(false) {
                off.push(boolean);
            }
        }
    }
    Ok(off)
}

/// Reads a switch of the kernel. A boolean's file has its current value, and then the pending one.
fn selinux_switch(node: &Node, name: &str) -> Result<Option<bool>, FileError> {
    let contents = node.read(&Path::new(SELINUX_FS).join(name))?;
    Ok(contents.map(|bytes| bytes.starts_with(b"1")))
}

#[cfg(test)]
mod tests {
    use etcdha_host::{Host, files};

    use super::*;

    fn off_with(switches: &[(&str, &str)]) -> Vec<&'static str> {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("sys/fs/selinux");
        files::ensure_dir(directory.join("booleans"), 0o755).unwrap();
        for (name, state) in switches {
            files::write_new(directory.join(name), state.as_bytes(), 0o644).unwrap();
        }
        let node = Node {
            name: "m1".parse().unwrap(),
            host: Host::at(root.path()),
        };
        booleans_off(&node).unwrap()
    }

    #[test]
    fn only_booleans_that_are_off_and_enforced_are_listed() {
        let haproxy = ("booleans/haproxy_connect_any", "0 1");
        let keepalived = |state| ("booleans/keepalived_connect_any", state);
        assert_eq!(
            off_with(&[("enforce", "1"), haproxy, keepalived("0 0")]),
            ["keepalived_connect_any", "haproxy_connect_any"]
        );
        assert!(off_with(&[("enforce", "1"), keepalived("1 1")]).is_empty());
        assert!(off_with(&[("enforce", "0"), haproxy]).is_empty());
        assert!(off_with(&[]).is_empty());
    }
}
