//! `node check`: every host is looked at and judged, all at once.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::model::{
    ClusterSpec, LintSeverity, MemberSpec, NodeName, PlaneChoice, ProxyMode, Role, Topology,
};
use crate::node::below;
use crate::node::check::{Checked, Duties, Finding, Rule, facts, judge};
use crate::sys::at_once;
use crate::sys::files::FileError;
use crate::sys::look;
use crate::sys::probe::{self, Pace, Question};

use super::node_files::local_node;
use super::{Refusal, host_identity, ssh_hosts};

/// Port of every kubelet.
const KUBELET_PORT: u16 = 10250;

/// A host that was checked.
#[derive(Clone, Debug)]
pub struct CheckedNode {
    /// Its name.
    pub name: NodeName,
    /// How many milliseconds its clock is ahead of this machine's.
    pub clock_ahead: i64,
    /// How soon its disk has a write, where it is to have etcd's data.
    pub disk: Option<Pace>,
}

/// What was checked and found.
#[derive(Clone, Debug)]
pub struct NodeCheckReport {
    /// The hosts.
    pub nodes: Vec<CheckedNode>,
    /// Those whose files alone are here, so that most can't be known.
    pub not_checked: Vec<NodeName>,
    /// What is wrong, by node.
    pub findings: Vec<Finding>,
}

/// Why a host can't be checked.
#[derive(Debug, thiserror::Error)]
pub enum NodeCheckError {
    /// A host is not the one that the cluster file says.
    #[error("look at the hosts")]
    Host(#[from] Refusal),
    /// A host can't be read.
    #[error(transparent)]
    File(#[from] FileError),
}

/// What was looked at.
#[derive(Clone, Debug, Default)]
pub struct Looked {
    /// The hosts.
    pub checked: Vec<Checked>,
    /// Those whose files alone are here.
    pub not_checked: Vec<NodeName>,
    /// Those that can't be reached, and why.
    pub unreached: Vec<Finding>,
}

/// Checks these members of the cluster file, or all.
///
/// # Errors
/// As [`look_at`].
pub fn check(spec: &ClusterSpec, only: &[NodeName]) -> Result<NodeCheckReport, NodeCheckError> {
    let looked = look_at(spec, only, true)?;
    let mut findings = looked.unreached;
    findings.extend(judge(&looked.checked));
    let nodes = looked.checked.into_iter().map(|node| CheckedNode {
        name: node.name,
        clock_ahead: node.clock.ahead,
        disk: node.answer.disk.and_then(Result::ok),
    });
    Ok(NodeCheckReport {
        nodes: nodes.collect(),
        not_checked: looked.not_checked,
        findings,
    })
}

/// Looks at the hosts of these members, or of all, at once; at their disks only where that is wanted, because it takes a second.
///
/// # Errors
/// [`NodeCheckError`]. That a host can't be reached is a finding.
pub fn look_at(
    spec: &ClusterSpec,
    only: &[NodeName],
    measures: bool,
) -> Result<Looked, NodeCheckError> {
    let is_meant = |member: &&MemberSpec| only.is_empty() || only.contains(&member.name);
    let (mut looked, mut asked) = (Looked::default(), Vec::new());
    for member in spec.members.iter().filter(is_meant) {
        if let Some(error) = ssh_hosts::why_unreached(member) {
            looked.unreached.push(Finding {
                rule: Rule::Unreached,
                severity: LintSeverity::Error,
                node: member.name.clone(),
                message: error.to_string(),
                fix: error.fix(),
            });
            continue;
        }
        host_identity::demand(spec, [member])?;
        match probe::can_ask(member.root()) {
            true => asked.push(member),
            false => looked.not_checked.push(member.name.clone()),
        }
    }
    let checked = at_once(asked, |member| look(spec, member, measures));
    looked.checked = checked.into_iter().collect::<Result<_, _>>()?;
    Ok(looked)
}

/// What is to run on a member's host.
pub fn duties(spec: &ClusterSpec, member: &MemberSpec) -> Duties {
    let has_etcd = member.roles.contains(&Role::Etcd);
    let has_pods = member.is_worker()
        || member.roles.contains(&Role::ControlPlane)
        || (has_etcd && spec.topology_of(member) == Topology::Stacked);
    let balances = spec.frontend.vip.is_some() && spec.frontend.plane == PlaneChoice::Ipvs;
    Duties {
        etcd_ports: match has_etcd {
            true => vec![spec.etcd.client_port, spec.etcd.peer_port],
            false => Vec::new(),
        },
        pods: has_pods,
        ipvs: has_pods && (balances || spec.kubernetes.proxy_mode == Some(ProxyMode::Ipvs)),
        ipv6: member.addresses().any(|address| address.is_ipv6()),
    }
}

fn look(spec: &ClusterSpec, member: &MemberSpec, measures: bool) -> Result<Checked, FileError> {
    let (node, duties) = (local_node(member), duties(spec, member));
    let names = names(spec);
    let servers = servers(spec, member);
    let question = Question {
        disk: (measures && !duties.etcd_ports.is_empty())
            .then(|| nearest(&node.root, &spec.etcd.data_dir)),
        names: names.iter().map(|(name, _)| name.clone()).collect(),
        servers: servers.iter().map(|(server, ..)| *server).collect(),
    };
    Ok(Checked {
        facts: facts(&node, &duties, &spec.etcd.data_dir)?,
        clock: probe::clock(&node.root)?,
        answer: probe::ask(&node.root, &question)?,
        name: member.name.clone(),
        addresses: member.addresses().collect(),
        duties,
        names,
        servers: servers
            .into_iter()
            .map(|(server, owner, what)| (owner, server.port(), what))
            .collect(),
    })
}

/// The directory, or the nearest above it that is there, as the host has it.
fn nearest(root: &Path, directory: &Path) -> PathBuf {
    let is_there = |path: &&Path| look::is_dir(&below(root, path));
    let found = directory.ancestors().find(is_there);
    found.unwrap_or(Path::new("/")).to_owned()
}

/// Every name that the cluster file gives a host.
pub(super) fn names(spec: &ClusterSpec) -> Vec<(String, NodeName)> {
    let names = spec.members.iter().flat_map(|member| {
        let own = std::iter::once(member.name.to_string());
        let more = member.extra_names.iter().filter(|name| !name.contains('*'));
        own.chain(more.cloned())
            .map(|name| (name, member.name.clone()))
    });
    names.collect()
}

/// What a member's host has to reach on the others.
fn servers(spec: &ClusterSpec, member: &MemberSpec) -> Vec<(SocketAddr, NodeName, &'static str)> {
    let mut servers = Vec::new();
    for other in spec
        .members
        .iter()
        .filter(|other| other.name != member.name)
    {
        let mut add = |port, what| {
            servers.push((
                SocketAddr::new(other.address, port),
                other.name.clone(),
                what,
            ));
        };
        let has = |one: &MemberSpec, role| one.roles.contains(&role);
        if has(other, Role::Etcd) {
            if has(member, Role::Etcd) {
                add(spec.etcd.peer_port, "etcd's members");
            }
            if has(member, Role::Etcd) || has(member, Role::ControlPlane) {
                add(spec.etcd.client_port, "etcd's clients");
            }
        }
        if has(other, Role::ControlPlane) && duties(spec, member).pods {
            add(spec.apiserver.port, "kube-apiserver");
        }
        if has(member, Role::ControlPlane) && duties(spec, other).pods {
            add(KUBELET_PORT, "kubelet");
        }
    }
    servers
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
        etcd: {version: 3.5.16}\nmembers:\n- {name: m1, address: 10.0.0.11, extraNames: [a.test]}\n\
        - {name: m2, address: 10.0.0.12}\n- {name: e1, address: 10.0.0.21, topology: external, roles: [etcd]}\n\
        - {name: w1, address: 10.0.0.31, roles: [worker]}\n";

    #[test]
    fn each_host_is_asked_for_what_it_needs() {
        let spec = ClusterSpec::parse(FILE).unwrap().spec;
        let told = |name: &str| {
            let member = spec.member(&name.parse().unwrap()).unwrap();
            let servers = servers(&spec, member);
            let servers: Vec<_> = servers.iter().map(|(to, ..)| to.to_string()).collect();
            (duties(&spec, member).pods, servers.join(" "))
        };
        let m1 = "10.0.0.12:2380 10.0.0.12:2379 10.0.0.12:6443 10.0.0.12:10250 \
                  10.0.0.21:2380 10.0.0.21:2379 10.0.0.31:10250";
        assert_eq!(told("m1"), (true, m1.to_owned()));
        let e1 = "10.0.0.11:2380 10.0.0.11:2379 10.0.0.12:2380 10.0.0.12:2379";
        assert_eq!(told("e1"), (false, e1.to_owned()));
        assert_eq!(
            told("w1"),
            (true, "10.0.0.11:6443 10.0.0.12:6443".to_owned())
        );
        let names: Vec<_> = names(&spec).into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["m1", "a.test", "m2", "e1", "w1"]);
    }
}
