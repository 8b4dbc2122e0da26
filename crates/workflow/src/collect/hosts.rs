//! Visits the hosts in parallel, and collects the parts that are wanted on each.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::{parallel_map, stat, tls_probe};
use etcdha_inventory::host_check::NodeCheckReport;
use etcdha_inventory::matching::is_listed_as;
use etcdha_inventory::{Access, Fact, HostFacts, Inventory, JobRun, Part, PortSecurity};
use etcdha_model::{EtcdUrl, MemberSpec, MetricValues, Role};
use etcdha_pki::inspect::first_certificate;
use etcdha_steps::SetDrained;
use jiff::Timestamp;

use super::{Collector, installed, member_host, next_start, pods, remains, schedules, trouble};
use crate::frontend::local::servers;
use crate::hosts::files::if_readable;
use crate::hosts::{identity, kubelet};
use crate::node::check::{NodeCheckError, SlowProbes, check_with};
use crate::snapshot::drill::last_drill;
use crate::{Cluster, frontend};

/// With `serverTLSBootstrap`, the kubelet serves this file instead, and rotates it.
const KUBELET_ROTATED_SERVING: &str = "/var/lib/kubelet/pki/kubelet-server-current.pem";

/// etcd writes its database every 100 ms, unless its disk is slow.
const COMMIT_DELAY: Duration = Duration::from_millis(500);

/// The parts for which the hosts of etcd and the control plane are visited.
const OF_SERVERS: [Part; 7] = [
    Part::InstalledMembers,
    Part::Setups,
    Part::NextStarts,
    Part::Diagnoses,
    Part::Apiservers,
    Part::FrontEnds,
    Part::Schedules,
];

/// The parts for which the workers are visited, too. Other commands spare them the login.
const OF_ALL_NODES: [Part; 3] = [Part::Leftovers, Part::Drills, Part::Health];

/// Returns true if the first round has to [`observe`] this host.
pub(super) fn is_visited(member: &MemberSpec, wanted: &[Part]) -> bool {
    let wants_any = |parts: &[Part]| parts.iter().any(|part| wanted.contains(part));
    wants_any(&OF_ALL_NODES) || (!member.is_worker() && wants_any(&OF_SERVERS))
}

impl Collector<'_> {
    /// Collects what does not depend on any server's answer.
    pub(super) fn hosts(&self) -> Vec<HostFacts> {
        let Some(spec) = self.sources.spec else {
            return Vec::new();
        };
        parallel_map(&spec.members, |member| {
            if is_visited(member, self.parts) {
                observe(spec, member, self.parts, self.sources.drill_metrics)
            } else {
                HostFacts::new(member.name.clone())
            }
        })
    }

    /// Corrects the member list where the members' data contradicts it twice in a row.
    pub(super) fn crosscheck(&self, inventory: &mut Inventory) {
        let Some(spec) = self
            .sources
            .spec
            .filter(|_| inventory.corrected_view().is_some())
        else {
            return;
        };
        std::thread::sleep(COMMIT_DELAY);
        spec.hosts.forget_answers();
        let databases = parallel_map(
            spec.members.iter().zip(&inventory.hosts),
            |(member, host)| match host
                .setup
                .known()
                .filter(|_| !host.database.is_not_collected())
            {
                Some(setup) => member_host::database(spec, &spec.node(member), setup),
                None => Fact::NotCollected,
            },
        );
        for (host, database) in inventory.hosts.iter_mut().zip(databases) {
            host.database = database;
        }
        if let Some(view) = inventory.corrected_view() {
            tracing::debug!("the members' data contradicts the member list");
            inventory.etcd = Fact::Known(view);
        }
    }

    /// Returns the hosts with the facts that depend on the answers of etcd and the apiservers.
    pub(super) fn hosts_again(&self, inventory: &Inventory) -> Vec<HostFacts> {
        let Some(spec) = self.sources.spec else {
            return Vec::new();
        };
        let rows = inventory.apiserver_rows().iter();
        // With one apiserver nothing can be drained, so no worker needs a login.
        let has_front_ends = rows.filter(|row| row.pod.known().is_some()).count() > 1
            || self.sources.expects_masters;
        parallel_map(
            spec.members.iter().zip(&inventory.hosts),
            |(member, host)| {
                let mut host = host.clone();
                if has_front_ends && self.wants(Part::FrontEnds) {
                    add_front_end(spec, member, &mut host);
                }
                if self.wants(Part::InstalledMembers) {
                    self.add_installed(spec, member, inventory, &mut host);
                }
                if host.is_reached() {
                    self.add_member_facts(spec, member, inventory, &mut host);
                    self.add_pods(spec, member, inventory, &mut host);
                    self.add_remains(spec, member, inventory, &mut host);
                }
                host
            },
        )
    }

    fn add_member_facts(
        &self,
        spec: &Cluster,
        member: &MemberSpec,
        inventory: &Inventory,
        host: &mut HostFacts,
    ) {
        if !member.roles.contains(&Role::Etcd) {
            return;
        }
        let view = inventory.etcd.known();
        let mut members = view.iter().flat_map(|view| &view.members);
        let listed = members.find(|listed| is_listed_as(spec, member, listed));
        if let Some(backups) = self
            .sources
            .backups()
            .filter(|_| self.wants(Part::NextStarts))
            && let Some(listed) = listed.filter(|listed| listed.status.is_ok())
        {
            let config = next_start::of_member(spec, member, listed.info.id, &backups);
            host.next_start = Fact::Known(config);
        }
        let is_silent = view.is_none() || listed.is_some_and(|listed| listed.status.is_err());
        if is_silent && self.diagnoses(inventory) {
            trouble::add(spec, member, self.now, host);
        }
        if self.wants(Part::PortSecurity) {
            host.ports = self.ports(spec, member, host);
        }
        if let Some(path) = self.sources.program {
            member_host::add_program(&spec.node(member), path, host);
        }
    }

    /// The cluster file may have taken the role from a node whose member still has to leave.
    fn add_installed(
        &self,
        spec: &Cluster,
        member: &MemberSpec,
        inventory: &Inventory,
        host: &mut HostFacts,
    ) {
        let mut listed = inventory
            .etcd
            .known()
            .into_iter()
            .flat_map(|view| &view.members);
        let is_concerned = member.roles.contains(&Role::Etcd)
            || self.sources.named == Some(member.name.as_str())
            || listed.any(|listed| is_listed_as(spec, member, listed));
        if !is_concerned {
            return;
        }
        if host.access.is_not_collected() {
            host.access = Fact::Known(access(spec, member));
        }
        if let Some(backups) = self.sources.backups().filter(|_| host.is_reached()) {
            host.installed = installed::observe(spec, member, &backups);
        }
    }

    fn ports(&self, spec: &Cluster, member: &MemberSpec, host: &HostFacts) -> Fact<PortSecurity> {
        let has_tls = |url: EtcdUrl| {
            let probe = tls_probe::probe(&spec.hosts, &url.host, url.port, self.sources.timeout);
            self.wait(probe).is_ok()
        };
        let service = host.setup.known().and_then(|setup| setup.service.as_ref());
        let user = service.and_then(|etcd| etcd.service.user.as_ref());
        let account = user.map(|user| spec.node(member).account(user)).transpose();
        Fact::read(account.map(|account| {
            Some(PortSecurity {
                has_client_tls: has_tls(spec.client_url(member).0),
                has_peer_tls: has_tls(spec.peer_url(member).0),
                account: account.flatten(),
            })
        }))
    }

    fn add_pods(
        &self,
        spec: &Cluster,
        member: &MemberSpec,
        inventory: &Inventory,
        host: &mut HostFacts,
    ) {
        if !member.roles.contains(&Role::ControlPlane) || !self.diagnoses(inventory) {
            return;
        }
        // Without etcd no apiserver is ready, and its log would only say that.
        let mut rows = inventory.apiserver_rows().iter();
        let is_unready = inventory.etcd.known().is_some()
            && rows.any(|row| row.node == member.name.as_str() && row.ready.is_err());
        host.pods = Fact::read(pods::observe(&spec.node(member), is_unready).map(Some));
    }

    /// Looks for the former data of a cluster that has started empty.
    pub(super) fn add_remains_of_empty_start(&self, inventory: &mut Inventory) {
        let is_empty = inventory.etcd_details.has_kubeadm_objects == Fact::Known(false);
        let Some(spec) = self.sources.spec.filter(|_| is_empty) else {
            return;
        };
        let mut hosts = inventory.hosts.clone();
        for (member, host) in spec.members.iter().zip(&mut hosts) {
            if host.is_reached() && host.remains.is_not_collected() {
                self.add_remains(spec, member, inventory, host);
            }
        }
        inventory.hosts = hosts;
    }

    fn add_remains(
        &self,
        spec: &Cluster,
        member: &MemberSpec,
        inventory: &Inventory,
        host: &mut HostFacts,
    ) {
        let has_quorum = inventory.etcd.known().is_some_and(|view| view.has_quorum);
        let is_empty = inventory.etcd_details.has_kubeadm_objects == Fact::Known(false);
        let is_wanted =
            self.wants(Part::Remains) || (self.diagnoses(inventory) && (!has_quorum || is_empty));
        if let Some(backups) = self.sources.backups()
            && is_wanted
            && !member.is_worker()
        {
            host.remains = remains::observe(spec, member, host, &backups);
        }
    }

    fn diagnoses(&self, inventory: &Inventory) -> bool {
        // The cause of a failed run is what `doctor` is asked for.
        let is_expected = if self.wants(Part::Health) {
            inventory.is_held_by_run()
        } else {
            inventory.has_unfinished_run()
        };
        self.wants(Part::Diagnoses) && !is_expected
    }

    /// Applies the rules of `node check` to every host that is not known to be the wrong one.
    pub(super) fn host_check(&self) -> Fact<NodeCheckReport> {
        self.when(Part::HostCheck, |spec| {
            let names = parallel_map(&spec.members, |member| {
                let is_refused = matches!(access(spec, member), Access::Refused(_));
                (!is_refused).then(|| member.name.clone())
            });
            let names: Vec<_> = names.into_iter().flatten().collect();
            if names.is_empty() {
                return Fact::Absent;
            }
            let probes = if self.sources.slow_probes {
                SlowProbes::QuickNamesAndDisk
            } else {
                SlowProbes::None
            };
            match check_with(spec, &names, probes) {
                Ok(report) => Fact::Known(report),
                Err(NodeCheckError::File(error)) => Fact::read(Err(error)),
                Err(NodeCheckError::Host(refusal)) => Fact::Unreadable(refusal.what),
            }
        })
    }
}

pub(super) fn access(spec: &Cluster, member: &MemberSpec) -> Access {
    let host = spec.host(member);
    if let Some(error) = host.login_error() {
        return Access::LoginFailed {
            what: error.what.clone(),
            fix: error.fix.clone(),
        };
    }
    match identity::ensure_running(spec, [member]) {
        Err(refusal) => Access::Refused(refusal),
        Ok(()) if host.is_local() => Access::Local,
        Ok(()) if host.can_run() => Access::Ssh,
        Ok(()) => Access::FilesOnly,
    }
}

pub(super) fn observe(
    spec: &Cluster,
    member: &MemberSpec,
    parts: &[Part],
    drill_metrics: Option<&Path>,
) -> HostFacts {
    let mut host = HostFacts::new(member.name.clone());
    host.access = Fact::Known(access(spec, member));
    tracing::debug!(node = %member.name, access = ?host.access, "visiting the host");
    if !host.is_reached() {
        return host;
    }
    let node = spec.node(member);
    let wants_leftovers = parts.contains(&Part::Leftovers);
    // A host that is no longer a member may still have the data of one.
    if member.roles.contains(&Role::Etcd) || wants_leftovers {
        member_host::add(spec, member, parts, &mut host);
    }
    if wants_leftovers {
        host.drains = Fact::read(drains(&node).map(Some));
        host.kubelet_serving_end = Fact::read(kubelet_serving_end(&node));
        host.kubelet_names = Fact::read(kubelet::names(&node));
    }
    // The schedules of this machine are among the operator's facts.
    if parts.contains(&Part::Schedules) && !member.is_worker() && !node.host.is_local() {
        host.schedules = Fact::read(schedules::observe(&node).map(Some));
    }
    if let Some(path) = drill_metrics.filter(|_| parts.contains(&Part::Drills)) {
        host.drill = drill(&node, path);
    }
    host
}

pub(super) fn add_front_end(spec: &Cluster, member: &MemberSpec, host: &mut HostFacts) {
    if host.access.is_not_collected() {
        host.access = Fact::Known(access(spec, member));
    }
    if host.can_run() {
        let node = spec.node(member);
        host.drains = Fact::read(drains(&node).map(Some));
        host.front_end = Fact::read(
            frontend::install::installed(&node.host).map(|file| file.as_ref().map(servers)),
        );
    }
}

fn drains(node: &Node) -> Result<Vec<SocketAddr>, FileError> {
    let marks = files::list(node.path(SetDrained::MARKS))?;
    Ok(marks.iter().filter_map(|name| name.parse().ok()).collect())
}

pub(super) fn drill(node: &Node, metrics: &Path) -> Fact<JobRun> {
    Fact::read(node.read(metrics).map(|bytes| {
        let values = MetricValues::parse(&String::from_utf8_lossy(&bytes?));
        last_drill(&values).map(|(at, succeeded)| JobRun { at, succeeded })
    }))
}

fn kubelet_serving_end(node: &Node) -> Result<Option<Timestamp>, FileError> {
    let path = format!("{}.crt", HostFacts::KUBELET_SERVING);
    let Some(pem) = if_readable(node.read(Path::new(&path)))?.flatten() else {
        return Ok(None);
    };
    if stat::is_file(node.path(KUBELET_ROTATED_SERVING))? {
        return Ok(None);
    }
    Ok(first_certificate(&pem).ok().map(|facts| facts.not_after))
}
