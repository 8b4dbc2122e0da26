//! `node check`: observes all hosts in parallel and evaluates the rules.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use etcdha_host::files::FileError;
use etcdha_host::node::check::{CgroupFacts, CheckedHost, Roles, evaluate, facts, listeners};
use etcdha_host::probe::{self, ConnectResult, ProbeRequest};
use etcdha_host::{Host, join, parallel_map, stat};
use etcdha_inventory::Part;
use etcdha_inventory::host_check::{CheckedNode, NodeCheckReport};
use etcdha_model::host::{Finding, Rule};
use etcdha_model::request::WorkflowRequest;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, PlaneChoice, ProxyMode, Role, Severity};

use super::{cgroups, swap};
use crate::hosts::files::if_readable;
use crate::hosts::identity;
use crate::hosts::survey::Survey;
use crate::{Cluster, ObserveError, Refusal};

/// A host that takes longer to resolve a node's name is better off with a line in `/etc/hosts`, so
/// `node prepare` does not wait for a name server that is down.
const USABLE_NAME_TIMEOUT: Duration = Duration::from_secs(2);

/// A name server that works answers within this time.
const QUICK_NAME_TIMEOUT: Duration = Duration::from_secs(1);

/// Port of every kubelet.
pub(crate) const KUBELET_PORT: u16 = 10250;

/// Why a host can't be checked.
#[derive(Debug, thiserror::Error)]
pub enum NodeCheckError {
    /// A host is not the one that the cluster file says.
    #[error("inspect the hosts")]
    Host(#[from] Refusal),
    /// A host can't be read.
    #[error(transparent)]
    File(#[from] FileError),
}

impl From<NodeCheckError> for ObserveError {
    fn from(error: NodeCheckError) -> Self {
        match error {
            NodeCheckError::Host(refusal) => Self::Refused(refusal),
            NodeCheckError::File(error) => Self::File(error),
        }
    }
}

/// The facts collected from the hosts.
#[derive(Clone, Debug, Default)]
pub struct HostObservations {
    pub checked: Vec<CheckedHost>,
    /// Hosts of which only the files are available.
    pub not_checked: Vec<NodeName>,
    /// Those that can't be reached, and why.
    pub unreachable_hosts: Vec<Finding>,
}

/// Which of the slow probes are run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SlowProbes {
    None,
    /// Names are resolved, which takes seconds if a name server is silent. The cgroup drivers are not
    /// read, because a preparation does not change them.
    ForPreparation,
    /// Names are resolved and the disk is measured, which takes a second.
    NamesAndDisk,
    /// Like that, for a report that only cares about names which lead to a wrong address.
    QuickNamesAndDisk,
}

impl SlowProbes {
    /// Returns the names that a member's host resolves. In a report, workers leave out each other's,
    /// because the number of lookups would grow with the square of the hosts.
    fn names(self, spec: &ClusterSpec, member: &MemberSpec) -> Vec<(String, NodeName)> {
        let is_other_worker = |owner: &NodeName| {
            *owner != member.name && spec.member(owner).is_some_and(MemberSpec::is_worker)
        };
        let mut names = names(spec);
        match self {
            Self::None => names.clear(),
            Self::QuickNamesAndDisk if member.is_worker() => {
                names.retain(|(_, owner)| !is_other_worker(owner));
            }
            _ => {}
        }
        names
    }

    fn name_timeout(self) -> Option<Duration> {
        match self {
            Self::None | Self::NamesAndDisk => None,
            Self::ForPreparation => Some(USABLE_NAME_TIMEOUT),
            Self::QuickNamesAndDisk => Some(QUICK_NAME_TIMEOUT),
        }
    }

    fn has_disk(self) -> bool {
        matches!(self, Self::NamesAndDisk | Self::QuickNamesAndDisk)
    }
}

/// Checks these members of the cluster file, or all.
///
/// # Errors
/// As `observe_hosts`.
pub fn check(spec: &Cluster, only: &[NodeName]) -> Result<NodeCheckReport, NodeCheckError> {
    let _observation = Survey::of(&[Part::HostCheck]).begin(spec);
    let mut report = check_with(spec, only, SlowProbes::NamesAndDisk)?;
    // `apply` and `member add` supply etcd or refuse, so only this report needs these findings.
    let checked = report.nodes.iter().filter_map(|it| spec.member(&it.name));
    for found in parallel_map(checked, |member| lack_of_etcd(spec, member)) {
        report.findings.extend(found?);
    }
    Ok(report)
}

/// Returns what a host lacks to run its member as a service.
fn lack_of_etcd(spec: &Cluster, member: &MemberSpec) -> Result<Vec<Finding>, FileError> {
    let (node, service) = (spec.node(member), &spec.etcd.service);
    if !member.roles.contains(&Role::Etcd) || spec.is_static_pod(member) || node.runs("etcd")? {
        return Ok(Vec::new());
    }
    let finding = |severity, message: String, fix: &str| Finding {
        rule: Rule::NoEtcd,
        severity,
        location: member.name.clone(),
        message,
        fix: fix.to_owned(),
    };
    let mut findings = Vec::new();
    if !stat::is_file(node.path(&service.binary))? {
        let message = format!("there is no {}", service.binary.display());
        let fix = format!(
            "install etcd there, or run {} with --install-etcd FILE",
            WorkflowRequest::Apply
        );
        findings.push(finding(Severity::Error, message, &fix));
    }
    if node.account(&service.user)?.is_none() {
        let message = format!("there is no user {}, who is to run etcd", service.user);
        findings.push(if service.manage {
            finding(
                Severity::Warning,
                message,
                &format!("{} makes that user", WorkflowRequest::Apply),
            )
        } else {
            let fix = format!("useradd --system --no-create-home {}", service.user);
            finding(Severity::Error, message, &fix)
        });
    }
    Ok(findings)
}

pub(crate) fn check_with(
    spec: &Cluster,
    only: &[NodeName],
    probes: SlowProbes,
) -> Result<NodeCheckReport, NodeCheckError> {
    let mut observations = observe_hosts(spec, only, probes)?;
    let hosts = observations.checked.iter_mut();
    parallel_map(hosts, |host| mark_rejections(spec, host))
        .into_iter()
        .collect::<Result<(), _>>()?;
    let mut findings = observations.unreachable_hosts;
    findings.extend(evaluate(&observations.checked));
    let nodes = observations.checked.into_iter().map(|node| CheckedNode {
        name: node.name,
        clock_ahead: node.clock.ahead,
        disk: node.probe.disk.and_then(Result::ok),
    });
    Ok(NodeCheckReport {
        nodes: nodes.collect(),
        not_checked: observations.not_checked,
        findings,
    })
}

/// A firewall that rejects looks like a port on which nothing listens yet, unless something does.
fn mark_rejections(spec: &Cluster, host: &mut CheckedHost) -> Result<(), FileError> {
    for ((owner, port, _), result) in host.servers.iter().zip(&mut host.probe.servers) {
        let (Some(from), Some(to)) = (spec.member(&host.name), spec.member(owner)) else {
            continue;
        };
        if *result != ConnectResult::Refused
            || identity::ensure_running(spec, [to]).is_err()
            || !spec.host(to).can_run()
        {
            continue;
        }
        let server = SocketAddr::new(to.address, *port);
        let serves = |it: &SocketAddr| {
            let is_wildcard = it.ip().is_unspecified() && (it.is_ipv6() || server.is_ipv4());
            *it == server || (is_wildcard && it.port() == *port)
        };
        // The server may have started since the first attempt.
        let again = ProbeRequest {
            servers: vec![server],
            ..ProbeRequest::default()
        };
        if listeners(&spec.node(to))?.iter().any(serves)
            && probe::run(&spec.host(from), &again)?.servers == [ConnectResult::Refused]
        {
            *result = ConnectResult::Silent(format!("refused, although {owner} listens there"));
        }
    }
    Ok(())
}

/// Observes the hosts in `only`, or all if that is empty, in parallel.
///
/// # Errors
/// [`NodeCheckError`]. An unreachable host is a finding, not an error.
pub(crate) fn observe_hosts(
    spec: &Cluster,
    only: &[NodeName],
    probes: SlowProbes,
) -> Result<HostObservations, NodeCheckError> {
    let _observation = Survey::of(&[Part::HostCheck]).begin(spec);
    let is_selected = |member: &&MemberSpec| only.is_empty() || only.contains(&member.name);
    let (mut observations, mut to_probe) = (HostObservations::default(), Vec::new());
    let selected = spec.members.iter().filter(is_selected);
    let identify = |it| (it, spec.host(it), identity::ensure(spec, [it]));
    for (member, host, identity) in parallel_map(selected, identify) {
        if let Some(error) = host.login_error() {
            observations.unreachable_hosts.push(Finding {
                rule: Rule::Unreached,
                severity: Severity::Error,
                location: member.name.clone(),
                message: error.what.clone(),
                fix: error.fix.clone(),
            });
            continue;
        }
        identity?;
        if host.can_run() {
            to_probe.push(member);
        } else {
            observations.not_checked.push(member.name.clone());
        }
    }
    let down = observations.unreachable_hosts.iter();
    let down: Vec<_> = down.map(|finding| finding.location.clone()).collect();
    let checked = parallel_map(to_probe, |member| observe_host(spec, member, &down, probes));
    observations.checked = checked.into_iter().collect::<Result<_, _>>()?;
    let hosts = observations.checked.iter_mut();
    let cgroups = hosts.filter_map(|host| host.facts.cgroups.as_mut());
    cgroups::expect_cluster_config(spec, cgroups)?;
    swap::expect_cluster_policy(spec, &mut observations.checked)?;
    Ok(observations)
}

/// What is to run on a member's host.
pub(crate) fn host_roles(spec: &ClusterSpec, member: &MemberSpec) -> Roles {
    let has_etcd = member.roles.contains(&Role::Etcd);
    let has_pods = member.is_worker()
        || member.roles.contains(&Role::ControlPlane)
        || (has_etcd && spec.is_static_pod(member));
    let balances = spec.frontend.vip.is_some() && spec.frontend.plane == PlaneChoice::Ipvs;
    Roles {
        etcd_ports: if has_etcd {
            vec![spec.etcd.client_port, spec.etcd.peer_port]
        } else {
            Vec::new()
        },
        pods: has_pods,
        ipvs: has_pods && (balances || spec.kubernetes.proxy_mode == Some(ProxyMode::Ipvs)),
        ipv6: member.addresses().any(|address| address.is_ipv6()),
    }
}

/// The ports of the hosts that are `down` are not tried: each would be reported as a firewall's
/// fault.
fn observe_host(
    spec: &Cluster,
    member: &MemberSpec,
    down: &[NodeName],
    probes: SlowProbes,
) -> Result<CheckedHost, FileError> {
    let (node, roles) = (spec.node(member), host_roles(spec, member));
    let names = probes.names(spec, member);
    let mut servers = servers(spec, member);
    servers.retain(|(_, owner, _)| !down.contains(owner));
    let probe_request = ProbeRequest {
        disk: (probes.has_disk() && !roles.etcd_ports.is_empty())
            .then(|| nearest_existing(&node.host, spec.data_dir(&member.name)))
            .transpose()?,
        names: names.iter().map(|(name, _)| name.clone()).collect(),
        name_timeout: probes.name_timeout(),
        servers: servers.iter().map(|(server, ..)| *server).collect(),
        expects_silence: false,
    };
    thread::scope(|scope| {
        // The probe mostly waits, for a second if it measures the disk.
        let probed = scope.spawn(|| probe::run(&node.host, &probe_request));
        let mut facts = facts(&node, &roles, spec.data_dir(&member.name))?;
        // This starts containerd's program, which takes longer than all other facts together.
        if roles.pods && probes != SlowProbes::ForPreparation {
            facts.cgroups = CgroupFacts::read(&node)?;
        }
        Ok(CheckedHost {
            facts,
            clock: probe::clock(&node.host)?,
            probe: join(probed)?,
            name: member.name.clone(),
            addresses: (spec.members.iter())
                .map(|it| (it.name.clone(), it.addresses().collect()))
                .collect(),
            roles,
            names,
            servers: servers
                .into_iter()
                .map(|(server, owner, what)| (owner, server.port(), what))
                .collect(),
        })
    })
}

/// `directory`, or its nearest ancestor that exists, as a path on the host.
fn nearest_existing(host: &Host, directory: &Path) -> Result<PathBuf, FileError> {
    for path in directory.ancestors() {
        if if_readable(stat::is_dir(host.path(path)))? == Some(true) {
            return Ok(path.to_owned());
        }
    }
    Ok("/".into())
}

/// Lists the names of the nodes. `extraNames` are for certificates, and may be a load balancer's.
fn names(spec: &ClusterSpec) -> Vec<(String, NodeName)> {
    let names = spec.members.iter().map(|member| &member.name);
    let names = names.filter(|name| name.as_str().parse::<IpAddr>().is_err());
    names.map(|name| (name.to_string(), name.clone())).collect()
}

/// The ports on other hosts that a member's host must be able to reach.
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
        if has(other, Role::ControlPlane) && host_roles(spec, member).pods {
            add(spec.apiserver.port, "kube-apiserver");
        }
        if has(member, Role::ControlPlane) && host_roles(spec, other).pods {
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
    fn in_a_report_workers_do_not_resolve_each_other() {
        let file = format!("{FILE}- {{name: w2, address: 10.0.0.32, roles: [worker]}}\n");
        let spec = ClusterSpec::parse(&file).unwrap().spec;
        let count =
            |probes: SlowProbes, index: usize| probes.names(&spec, &spec.members[index]).len();
        assert_eq!(count(SlowProbes::QuickNamesAndDisk, 0), 5);
        assert_eq!(count(SlowProbes::QuickNamesAndDisk, 4), 4);
        assert_eq!(count(SlowProbes::NamesAndDisk, 4), 5);
    }

    #[test]
    fn each_host_is_asked_for_what_it_needs() {
        let spec = ClusterSpec::parse(FILE).unwrap().spec;
        let requirements = |name: &str| {
            let member = spec.member(&name.parse().unwrap()).unwrap();
            let servers = servers(&spec, member);
            let servers: Vec<_> = servers.iter().map(|(to, ..)| to.to_string()).collect();
            (host_roles(&spec, member).pods, servers.join(" "))
        };
        let m1 = "10.0.0.12:2380 10.0.0.12:2379 10.0.0.12:6443 10.0.0.12:10250 \
                  10.0.0.21:2380 10.0.0.21:2379 10.0.0.31:10250";
        assert_eq!(requirements("m1"), (true, m1.to_owned()));
        let e1 = "10.0.0.11:2380 10.0.0.11:2379 10.0.0.12:2380 10.0.0.12:2379";
        assert_eq!(requirements("e1"), (false, e1.to_owned()));
        assert_eq!(
            requirements("w1"),
            (true, "10.0.0.11:6443 10.0.0.12:6443".to_owned())
        );
        let names: Vec<_> = names(&spec).into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["m1", "m2", "e1", "w1"]);
    }
}
