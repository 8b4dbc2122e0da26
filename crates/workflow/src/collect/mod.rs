//! The collector: fills the parts of the inventory that a command asks for. It changes nothing.
//!
//! It works in two rounds, and within a round everything runs in parallel. The first asks etcd, the
//! apiservers and the hosts. The second collects what depends on their answers, such as the log of a
//! member that was silent.
//!
//! Invariant: a failure is recorded in the fact that it concerns, and stops nothing else.

mod apiservers;
mod certificates;
pub(crate) mod control_plane;
mod etcd;
mod health;
mod hosts;
mod installed;
pub(crate) mod joining;
mod kubernetes;
mod leases;
mod member_host;
pub(crate) mod moving;
mod named_setting;
pub(crate) mod next_start;
mod operator;
pub(crate) mod pods;
mod read_ahead;
pub(crate) mod rebuilding;
pub mod recovering;
pub(crate) mod remains;
pub(crate) mod repairing;
pub(crate) mod repointing;
pub mod restoring;
pub(crate) mod schedules;
mod tls_files;
mod trouble;

use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use etcdha_clients::apiserver::with_quick_reads;
use etcdha_clients::etcd::ClusterAccess;
use etcdha_host::join;
use etcdha_inventory::certificate_files::CertificateFiles;
use etcdha_inventory::{Fact, Inventory, Part};
use etcdha_model::etcd::{ClusterError, ErrorClass};
use etcdha_planner::commands::apply::drift;
use etcdha_planner::simulator::changes_members;
use etcdha_steps::Step;
use jiff::Timestamp;
use tokio::runtime::Handle;

use crate::Cluster;
use crate::certs::retired;
use crate::certs::rotation_file::rotation_fact;
use crate::hosts::ca_location::ca_key_holder;
use crate::hosts::survey::Survey;
use crate::request::ChangeRequest;
use crate::run::Run;

pub(crate) use etcd::read_kube_system;
pub(crate) use kubernetes::observe_kubernetes;
pub(crate) use read_ahead::read_ahead;

/// What an inventory is collected for. That decides how patient the collector is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A report shows the state as it is, and a dead server costs it only one timeout.
    Report,
    /// The verdict after a change repeats reads that a busy apiserver has dropped.
    Verdict,
    /// A change also waits for an election to end, and accepts the endpoints of only one cluster.
    Change,
    /// A removal is a change that may also stop a host on which a second cluster runs.
    Removal,
}

/// Where the collector looks.
#[derive(Clone, Copy)]
pub struct Sources<'a> {
    pub purpose: Purpose,
    pub spec: Option<&'a Cluster>,
    /// The way to etcd, or the reason for which there is none.
    pub access: Result<&'a ClusterAccess, &'a str>,
    /// The timeout of each request to an apiserver.
    pub timeout: Duration,
    /// The run that knows whether another one is unfinished.
    pub run: Option<&'a Run>,
    /// The directories of the receipts and of the backups, if they are not those of `run`.
    pub state: Option<(&'a Path, &'a Path)>,
    /// A node whose former member is wanted, although the cluster file gives it no such role.
    pub named: Option<&'a str>,
    /// The kubeconfig that the operator has named.
    pub kubeconfig: Option<&'a Path>,
    /// The kubeconfig that `kubectl` uses by default. Only its expiry is checked.
    pub home_kubeconfig: Option<&'a Path>,
    /// The file to which drills write their metrics.
    pub drill_metrics: Option<&'a Path>,
    /// The cluster file, if the command edits it.
    pub cluster_file: Option<&'a Path>,
    /// A program on the hosts whose release is wanted, besides those that the units start.
    pub program: Option<&'a str>,
    /// Whether to resolve names, and to time writes to etcd's disks.
    pub slow_probes: bool,
    /// True if more masters are going to serve by the time that the facts are used. Their front ends then
    /// matter although there is only one apiserver now.
    pub expects_masters: bool,
}

impl<'a> Sources<'a> {
    pub fn new(purpose: Purpose, spec: Option<&'a Cluster>, access: &'a ClusterAccess) -> Self {
        Self {
            access: Ok(access),
            ..Self::without_etcd(purpose, spec, access.timeout)
        }
    }

    pub(crate) fn for_change<R>(
        purpose: Purpose,
        request: &'a ChangeRequest<R>,
        access: &'a ClusterAccess,
    ) -> Self {
        Self {
            state: Some((&request.receipts, &request.backup_dir)),
            kubeconfig: request.kubeconfig.as_deref(),
            ..Self::new(purpose, Some(&request.spec), access)
        }
    }

    fn is_for_change(&self) -> bool {
        matches!(self.purpose, Purpose::Change | Purpose::Removal)
    }

    fn receipts(&self) -> Option<PathBuf> {
        let named = self.state.map(|(receipts, _)| receipts.to_owned());
        named.or_else(|| self.run.map(Run::receipts))
    }

    fn backups(&self) -> Option<PathBuf> {
        let named = self.state.map(|(_, backups)| backups.to_owned());
        named.or_else(|| self.run.map(Run::backups))
    }

    pub fn without_etcd(purpose: Purpose, spec: Option<&'a Cluster>, timeout: Duration) -> Self {
        Self {
            purpose,
            spec,
            access: Err("this command does not connect to etcd"),
            timeout,
            run: None,
            state: None,
            named: None,
            kubeconfig: None,
            home_kubeconfig: None,
            drill_metrics: None,
            cluster_file: None,
            program: None,
            slow_probes: false,
            expects_masters: false,
        }
    }
}

/// An inventory, and the error with which etcd has failed to answer.
pub struct Collection {
    pub inventory: Inventory,
    pub etcd_error: Option<ClusterError>,
}

impl Collection {
    /// Returns the inventory for a command that can do nothing without etcd.
    ///
    /// # Errors
    /// No member has given a member list.
    pub fn with_etcd(self) -> Result<Inventory, ClusterError> {
        self.etcd_error.map_or(Ok(self.inventory), Err)
    }
}

/// Collects these parts. It blocks, and has to be called within a multi-threaded runtime.
pub fn collect(sources: Sources<'_>, parts: &[Part]) -> Collection {
    collect_while(sources, parts, &mut |_| {})
}

/// Like [`collect`]. After both rounds, it calls `meanwhile` with their facts, while the slow checks of
/// the hosts go on.
pub fn collect_while(
    sources: Sources<'_>,
    parts: &[Part],
    meanwhile: &mut dyn FnMut(&Inventory),
) -> Collection {
    let begin = Instant::now();
    let survey = Survey {
        drill_metrics: sources.drill_metrics.map(Path::to_owned),
        ..Survey::of(parts)
    };
    let _observation = sources.spec.map(|spec| survey.begin(spec));
    let inspected = sources.spec.map(Cluster::for_inspection);
    let mut collector = Collector {
        sources: Sources {
            spec: inspected.as_ref(),
            ..sources
        },
        parts,
        runtime: Handle::current(),
        now: Timestamp::now(),
    };
    let mut inventory = Inventory::new(sources.spec.map(|spec| spec.spec.clone()), collector.now);
    inventory.runs = collector.runs();
    let mut kubeconfigs = collector.read_own_kubeconfigs();
    let collector = &collector;
    let etcd_error = thread::scope(|scope| {
        // These take the longest, and neither round depends on them.
        let is_held = inventory.is_held_by_run();
        let health = scope.spawn(move || collector.health(is_held));
        let lint = scope.spawn(move || collector.lint(is_held));
        let certificates = scope.spawn(|| {
            let (certificates, files) = collector.certificates();
            (certificates, collector.retired_cas(&files), files)
        });
        let host_check = scope.spawn(|| collector.host_check());
        let on_masters = scope.spawn(|| collector.kubeconfigs_on_masters());
        let etcd_error = collector.first_round(&mut inventory);
        collector.crosscheck(&mut inventory);
        collector.second_round(&mut inventory);
        meanwhile(&inventory);
        let (certificates, retired_cas, files) = join(certificates);
        inventory.retired_cas = retired_cas;
        inventory.certificates = certificates;
        inventory.host_check = join(host_check);
        inventory.lint = join(lint);
        for (host, health) in inventory.hosts.iter_mut().zip(join(health)) {
            host.health = health;
        }
        kubeconfigs.extend(join(on_masters));
        inventory.operator = collector.operator(&inventory, &kubeconfigs, &files);
        etcd_error
    });
    inventory.ca_host = collector.when(Part::InstalledMembers, |spec| {
        ca_key_holder(spec).map_or(Fact::Absent, |node| Fact::Known(node.name.clone()))
    });
    inventory.trust = collector.when(Part::Trust, |spec| schedules::trust(spec, &inventory));
    // The calling thread belongs to the runtime, and so must not wait for a request.
    inventory.etcd_details.kube_system =
        thread::scope(|scope| join(scope.spawn(|| collector.kube_system(&inventory))));
    inventory.etcd_details.has_kubeadm_objects =
        thread::scope(|scope| join(scope.spawn(|| collector.has_kubeadm_objects(&inventory))));
    collector.add_remains_of_empty_start(&mut inventory);
    collector.add_flawed_tls_files(&mut inventory);
    inventory.signing_key = collector.signing_key(&inventory);
    collector.add_drift(&mut inventory);
    tracing::debug!(?parts, elapsed = ?begin.elapsed(), "collected the inventory");
    Collection {
        inventory,
        etcd_error,
    }
}

/// Returns an inventory with what still depends on the CAs that a rotation has replaced, for a command
/// that has read the certificates itself.
pub async fn collect_retired_cas(spec: &Cluster, files: &CertificateFiles) -> Inventory {
    let mut inventory = Inventory::new(Some(spec.spec.clone()), Timestamp::now());
    inventory.retired_cas = retired::observe(spec, files, spec.hosts.request_timeout()).await;
    if inventory.retired_cas.known().is_some() {
        inventory.rotation = rotation_fact(spec);
    }
    inventory
}

/// Adds the apiservers and the front ends, for a command that has found out that it needs them.
pub(crate) fn add_surroundings(sources: Sources<'_>, inventory: &mut Inventory) {
    let more = collect(sources, &[Part::Apiservers, Part::FrontEnds]).inventory;
    inventory.apiservers = more.apiservers;
    for (host, more) in inventory.hosts.iter_mut().zip(more.hosts) {
        if !more.access.is_not_collected() {
            host.access = more.access;
        }
        host.front_end = more.front_end;
        host.drains = more.drains;
    }
}

struct Collector<'a> {
    sources: Sources<'a>,
    parts: &'a [Part],
    runtime: Handle,
    now: Timestamp,
}

impl Collector<'_> {
    fn wants(&self, part: Part) -> bool {
        self.parts.contains(&part)
    }

    /// Collects a fact if its part is wanted and there is a cluster file.
    fn when<T>(&self, part: Part, observe: impl FnOnce(&Cluster) -> Fact<T>) -> Fact<T> {
        let spec = self.sources.spec.filter(|_| self.wants(part));
        spec.map_or(Fact::NotCollected, observe)
    }

    /// Runs requests on the calling thread. Calls to hosts block, so each group of requests has a
    /// thread of its own, and none counts against the timeout of another.
    fn wait<T>(&self, requests: impl Future<Output = T>) -> T {
        let requests = Box::pin(requests);
        match self.sources.purpose {
            Purpose::Report => self.runtime.block_on(with_quick_reads(requests)),
            Purpose::Verdict | Purpose::Change | Purpose::Removal => {
                self.runtime.block_on(requests)
            }
        }
    }

    fn add_drift(&self, inventory: &mut Inventory) {
        inventory.drift = self.when(Part::Drift, |_| Fact::Known(drift::of_members(inventory)));
        // These texts are never saved, so no finding may depend on them.
        if !self.wants(Part::StartFiles) {
            for host in &mut inventory.hosts {
                host.start_file = Fact::NotCollected;
            }
        }
    }

    fn first_round(&self, inventory: &mut Inventory) -> Option<ClusterError> {
        let restored = inventory
            .runs
            .known()
            .and_then(|runs| runs.removals.restored);
        thread::scope(|scope| {
            let asking = scope.spawn(move || self.etcd(restored));
            let mut observe_others = || {
                let apiservers = scope.spawn(|| self.apiservers());
                let kubernetes = scope.spawn(|| self.kubernetes());
                inventory.hosts = self.hosts();
                inventory.rotation = self.rotation();
                inventory.apiservers = join(apiservers);
                inventory.kubernetes = join(kubernetes);
            };
            // A change waits until the members have settled, and must see the hosts as they are then.
            let (view, error) = if self.sources.is_for_change() {
                let answer = join(asking);
                // Only a change of release can do something while no member answers.
                if answer.1.is_none() || self.wants(Part::Releases) {
                    observe_others();
                }
                answer
            } else {
                observe_others();
                join(asking)
            };
            inventory.etcd = view;
            if inventory.etcd.failure().is_some() {
                let rejection = error.as_ref().and_then(ClusterError::rejection);
                inventory.etcd_error_class = ErrorClass::of(rejection);
            }
            error
        })
    }

    fn second_round(&self, inventory: &mut Inventory) {
        let known: &Inventory = inventory;
        let (details, leases, control_plane, hosts) = thread::scope(|scope| {
            let details = scope.spawn(|| self.etcd_details(known));
            let leases = scope.spawn(|| self.leases(known));
            let control_plane = scope.spawn(|| self.control_plane(known));
            let hosts = self.hosts_again(known);
            (join(details), join(leases), join(control_plane), hosts)
        });
        inventory.etcd_details = details;
        inventory.leases = leases;
        inventory.control_plane = control_plane;
        inventory.hosts = hosts;
    }
}

impl Purpose {
    /// Returns the purpose for a phase that follows these steps. They may stop a second cluster, which
    /// then is no reason to refuse it.
    pub(crate) fn after(earlier: &[Step]) -> Self {
        if changes_members(earlier) {
            Self::Removal
        } else {
            Self::Change
        }
    }
}
