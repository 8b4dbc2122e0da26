//! Tries each node: reads the files that its programs need, asks systemd and the programs themselves,
//! and sends a request to the API by the way that the node uses.

mod balancers;
mod contents;
mod files;
mod requests;
mod services;
mod substitutes;

use etcdha_host::files::FileError;
use etcdha_host::node::{Node, service_log};
use etcdha_host::{parallel_map, stat, systemd};
use etcdha_inventory::backup_files::KUBELET_CONFIG;
use etcdha_inventory::certificate_files::APISERVER;
use etcdha_inventory::programs::{KUBELET, LintViolation, NodeHealth};
use etcdha_inventory::{Access, EtcdSetup, Fact, Part};
use etcdha_model::{MemberSpec, Role};
use etcdha_steps::{BootstrapKubelet, KUBELET_CONF};
use jiff::Timestamp;

use super::{Collector, hosts};
use crate::Cluster;
use crate::hosts::etcd_setup::read_setup;
use crate::manifest::lint::lint_hosts;

/// A host on which programs can be run.
struct Subject<'a> {
    spec: &'a Cluster,
    member: &'a MemberSpec,
    node: Node,
    setup: Option<EtcdSetup>,
    has_systemd: bool,
    has_joined: bool,
    /// False if the operator has named a kubeconfig, and so may have deleted `admin.conf` on purpose.
    needs_admin_conf: bool,
}

impl<'a> Subject<'a> {
    fn of(
        spec: &'a Cluster,
        member: &'a MemberSpec,
        needs_admin_conf: bool,
    ) -> Result<Self, FileError> {
        let node = spec.node(member);
        let has_systemd = systemd::is_controllable(&node.host)?;
        let mut has_joined = false;
        if has_systemd && (member.is_worker() || member.roles.contains(&Role::ControlPlane)) {
            for path in [KUBELET_CONF, KUBELET_CONFIG, BootstrapKubelet::CERTIFICATE] {
                has_joined = has_joined || stat::exists(node.path(path))?;
            }
        }
        let is_member = member.roles.contains(&Role::Etcd);
        let setup = if is_member {
            read_setup(spec, member, &node)?
        } else {
            None
        };
        Ok(Self {
            spec,
            member,
            node,
            setup,
            has_systemd,
            has_joined,
            needs_admin_conf,
        })
    }

    /// Returns true if it has pods to run, which may be only that of an external etcd.
    fn needs_kubelet(&self) -> bool {
        let has_pod = self
            .setup
            .as_ref()
            .is_some_and(|setup| setup.unit.is_none());
        self.has_joined
            || (self.has_systemd && has_pod && !self.member.roles.contains(&Role::ControlPlane))
    }
}

fn can_run(spec: &Cluster, member: &MemberSpec) -> bool {
    matches!(hosts::access(spec, member), Access::Local | Access::Ssh)
}

/// Returns all that is known without a request to a server.
fn read(subject: &Subject<'_>) -> Result<NodeHealth, FileError> {
    let services = services::observe(subject)?;
    let (files, ca_keys) = files::observe(subject, &services)?;
    let mut health = NodeHealth {
        has_joined: subject.has_joined,
        has_systemd: subject.has_systemd,
        files,
        ca_keys,
        frozen: services::frozen(subject)?,
        services,
        ..NodeHealth::default()
    };
    if subject.has_joined {
        health.free_bytes = Some(subject.node.free_bytes(KUBELET_CONFIG.as_ref())?);
        let journal = systemd::last_minute(&subject.node.host, KUBELET)?;
        health.kubelet_error = service_log::usual_error(&journal);
        health.sandbox_error = service_log::sandbox_failure(&journal);
        health.has_docker = subject.node.runs("dockerd")?;
        let apiservers = subject.node.processes(APISERVER)?.into_iter();
        health.apiservers = apiservers.map(|it| (it.pid, it.started)).collect();
    }
    Ok(health)
}

/// Makes the reads that the health of a node needs.
pub(super) fn read_ahead(spec: &Cluster, member: &MemberSpec) -> Result<(), FileError> {
    let subject = Subject::of(spec, member, true)?;
    read(&subject)?;
    if !member.is_worker() {
        substitutes::manifests(&subject.node)?;
    }
    Ok(())
}

/// Makes the reads that the rules of `lint` need on a node.
pub(super) fn lint_ahead(spec: &Cluster, member: &MemberSpec) {
    if !member.is_worker() {
        let _ = lint_hosts(spec, &[member], true, Timestamp::now());
    }
    let _ = balancers::lint_balancers(spec);
}

impl Collector<'_> {
    /// Returns a fact for each node of the cluster file. `is_held` is true while a run has its own
    /// reasons for what is stopped or missing.
    pub(super) fn health(&self, is_held: bool) -> Vec<Fact<NodeHealth>> {
        let Some(spec) = self
            .sources
            .spec
            .filter(|_| self.wants(Part::Health) && !is_held)
        else {
            return Vec::new();
        };
        parallel_map(&spec.members, |member| {
            if !can_run(spec, member) {
                return Fact::NotCollected;
            }
            Fact::read(self.health_of(spec, member).map(Some))
        })
    }

    fn health_of(&self, spec: &Cluster, member: &MemberSpec) -> Result<NodeHealth, FileError> {
        let subject = Subject::of(spec, member, self.sources.kubeconfig.is_none())?;
        let mut health = read(&subject)?;
        if subject.has_joined {
            let asked = requests::send_all(&subject, &health.frozen, self.sources.timeout);
            (health.requests, health.components) = self.wait(asked)?;
            substitutes::add(&subject, &mut health)?;
        }
        Ok(health)
    }

    pub(super) fn lint(&self, is_held: bool) -> Fact<Vec<LintViolation>> {
        if is_held {
            return Fact::NotCollected;
        }
        self.when(Part::Lint, |spec| {
            let hosts = parallel_map(spec.all_but_workers(), |member| {
                can_run(spec, member).then_some(member)
            });
            let are_all_reached = hosts.iter().all(Option::is_some);
            let reached = Vec::from_iter(hosts.into_iter().flatten());
            let of_members = lint_hosts(spec, &reached, are_all_reached, self.now);
            Fact::read(
                of_members
                    .and_then(|found| Ok(Some([found, balancers::lint_balancers(spec)?].concat()))),
            )
        })
    }
}
