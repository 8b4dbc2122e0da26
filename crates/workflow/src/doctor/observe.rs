//! Runs the checks side by side.

use std::path::{Path, PathBuf};
use std::thread;

use etcdha_clients::etcd::{V2Contents, v2_contents};
use etcdha_host::node::check::Rule as HostRule;
use etcdha_host::parallel_map;
use etcdha_model::{ClientUrl, Role};
use etcdha_pki::check::Rule as CertificateRule;
use jiff::Timestamp;
use tokio::runtime::Handle;

use super::own_kubeconfig::OwnKubeconfig;
use super::{Examination, hosts};
use crate::certs::check::{CheckError, CheckOptions, CheckReport, check_cluster};
use crate::certs::check_running;
use crate::certs::files_in_use::with_files_in_use;
use crate::certs::inventory::Inventory;
use crate::certs::lifetime::ensure_no_rotation;
use crate::cluster::access::{AccessRequest, cluster_access};
use crate::cluster::diagnose::{are_all_bare, diagnose, diagnose_outage};
use crate::cluster::overview::Overview;
use crate::cluster::status::WARN_DAYS;
use crate::control_plane::pods;
use crate::findings::{Danger, Finding, FindingId};
use crate::member::pending_removals::PendingRemovals;
use crate::node::check::{SlowProbes, check_with};
use crate::node::files::operator_node;
use crate::node::identity;
use crate::run::{Run, Unfinished};
use crate::snapshot::{schedule, v2_keys};
use crate::{Cluster, ObserveError};

/// What to examine.
#[derive(Debug)]
pub struct DoctorRequest {
    /// The cluster file.
    pub spec: Cluster,
    /// How to reach etcd.
    pub access: AccessRequest,
    /// The operator's own kubeconfig.
    pub kubeconfig: Option<PathBuf>,
    /// The kubeconfig that `kubectl` uses by default. Only its expiry is checked.
    pub home_kubeconfig: Option<PathBuf>,
    /// Where drills write their metrics.
    pub drill_metrics: PathBuf,
    /// Whether to resolve names, and to time writes to etcd's disks.
    pub slow_probes: bool,
    /// The findings that the operator has accepted.
    pub ignored: Vec<FindingId>,
}

/// Examines the cluster, and changes nothing. It blocks, and needs a multi-threaded runtime.
pub fn examine(request: &DoctorRequest, run: &Run) -> Examination {
    let (spec, runtime, at) = (&request.spec, &Handle::current(), Timestamp::now());
    let mut found = Examination {
        name: spec.name.clone(),
        at,
        ..Examination::default()
    };
    let probes = if request.slow_probes {
        SlowProbes::NamesAndDisk
    } else {
        SlowProbes::None
    };
    // With an expired kubeconfig, every apiserver would seem to be broken.
    let named = request.kubeconfig.as_deref();
    let expired = named.and_then(|path| OwnKubeconfig::read(path).finding_if_expired(at));
    let kubeconfig = named.filter(|_| expired.is_none());
    found.findings.extend(expired);
    let own_kubeconfigs = [
        kubeconfig,
        request
            .home_kubeconfig
            .as_deref()
            .filter(|path| Some(*path) != named),
    ];
    // Calls to hosts block, so each check has a thread.
    thread::scope(|scope| {
        let overview =
            scope.spawn(|| runtime.block_on(Box::pin(overview(request, kubeconfig, run))));
        let certificates = scope.spawn(|| runtime.block_on(certificates(spec, at)));
        let nodes = scope.spawn(|| check_with(spec, &[], probes));
        found.add_runs(spec, run);
        found.add_hosts(request, run);
        found.add_schedules(schedule::status::check(Some(spec), at));
        found.add_drills(&request.drill_metrics);
        match join(nodes) {
            Ok(report) => found.add_nodes(report),
            Err(error) => found.add_failure(FindingId::HostsNotChecked, &error),
        }
        match join(certificates) {
            Ok((report, inventory)) => {
                found.add_certificates(report, &inventory);
                found.add_own_kubeconfigs(own_kubeconfigs.into_iter().flatten(), &inventory);
            }
            Err(error) => found.add_failure(FindingId::CertificatesNotChecked, &error),
        }
        match join(overview) {
            Ok((overview, v2_contents)) => {
                found.add_overview(overview, spec);
                if let Some(contents) = v2_contents {
                    let finding = Finding::new(FindingId::V2Keys, v2_keys::lacking(&contents));
                    found.add(finding.with_fix(v2_keys::FIX));
                }
            }
            Err(error) => found.add_outage(spec, run, &error),
        }
    });
    found.add_failed_logins(spec);
    found.ignore(&request.ignored);
    found
        .findings
        .sort_by_key(|finding| (finding.danger, finding.area()));
    found
}

fn join<T>(thread: thread::ScopedJoinHandle<'_, T>) -> T {
    thread
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Observes the control plane, and what the v2 API of its etcd shows.
async fn overview(
    request: &DoctorRequest,
    kubeconfig: Option<&Path>,
    run: &Run,
) -> Result<(Overview, Option<V2Contents>), ObserveError> {
    let spec = Some(&request.spec);
    let access = cluster_access(request.access.clone(), spec)?;
    let overview = Overview::observe(&access, spec, kubeconfig, run, true).await?;
    let rows = overview.cluster.members.iter();
    let members: Vec<ClientUrl> = rows
        .filter(|row| row.live.is_some())
        .filter_map(|row| row.client_urls.first()?.parse().ok())
        .collect();
    Ok((overview, v2_contents(&members, &access).await))
}

/// `certs check` refuses a host that is down, so those are left out.
async fn certificates(
    spec: &Cluster,
    now: Timestamp,
) -> Result<(CheckReport, Inventory), CheckError> {
    let spec = with_files_in_use(spec.clone());
    let (inventory, options) = (
        Inventory::observe(&spec)?,
        CheckOptions {
            trust: None,
            warn_days: WARN_DAYS,
            now,
        },
    );
    let (away, present): (Vec<_>, Vec<_>) = spec
        .all_but_workers()
        .partition(|it| inventory.unreachable.contains(&it.name));
    let mut report = CheckReport {
        not_checked: away.iter().map(|it| it.name.clone()).collect(),
        ..CheckReport::default()
    };
    let parts = if away.is_empty() {
        vec![None]
    } else {
        present.into_iter().map(Some).collect()
    };
    for only in parts
        .into_iter()
        .filter(|_| spec.etcd.client_tls || spec.etcd.peer_tls)
    {
        let part = check_cluster(&spec, only, &options)?;
        report.trees.extend(part.trees);
        report.findings.extend(part.findings);
    }
    check_running::extend(&mut report, &spec, &inventory, None, &options).await;
    Ok((report, inventory))
}

impl Examination {
    fn add_own_kubeconfigs<'a>(
        &mut self,
        paths: impl Iterator<Item = &'a Path>,
        inventory: &Inventory,
    ) {
        let authorities: Vec<_> = inventory
            .certificates()
            .filter(|found| found.is_ca())
            .collect();
        for path in paths {
            let finding = OwnKubeconfig::read(path).finding(&authorities, self.at);
            self.findings.extend(finding);
        }
    }

    fn add_hosts(&mut self, request: &DoctorRequest, run: &Run) {
        let spec = &request.spec;
        let mut reachable = identity::reachable(spec, &spec.members);
        reachable.extend(
            reachable
                .iter()
                .all(|it| !it.host.is_local())
                .then(operator_node),
        );
        for (node, facts) in parallel_map(&reachable, |it| {
            (it, hosts::observe(spec, it, &request.drill_metrics))
        }) {
            match facts {
                Ok(facts) => self.add_host(&node.name, facts, run.unfinished().is_none()),
                Err(error) => self.add_failure(FindingId::HostsNotChecked, &error),
            }
        }
    }

    fn add_runs(&mut self, spec: &Cluster, run: &Run) {
        match run.unfinished() {
            Some(running) if running.is_running => {
                self.add(Finding::new(FindingId::RunInProgress, running));
            }
            Some(unfinished) => {
                let finding = Finding::new(FindingId::RunUnfinished, unfinished);
                self.add(finding.with_fix(Unfinished::ADVICE.join(", ")));
            }
            None => {}
        }
        if let Err(ObserveError::Refused(refusal)) = ensure_no_rotation(spec) {
            let finding = Finding::new(FindingId::RotationUnfinished, refusal.what);
            self.add(finding.with_fix("etcdha certs rotate-ca"));
        }
        for name in PendingRemovals::read(spec, &run.receipts()).uncleaned {
            let message = format!("{name} may still have the files of a removed member");
            let finding = Finding::new(FindingId::RemovedMemberFiles, message);
            self.add(finding.with_fix(format!("etcdha node clean {name}")));
        }
    }

    /// This comes last, when every host has been tried, and it is known whether etcd serves.
    fn add_failed_logins(&mut self, spec: &Cluster) {
        let is_outage =
            |found: &Finding| matches!(found.id, FindingId::EtcdUnreachable | FindingId::NoQuorum);
        let is_etcd_down = self.findings.iter().any(is_outage);
        for member in &spec.members {
            let host = spec.host(member);
            let Some(error) = host.login_error() else {
                continue;
            };
            let danger = if member.is_worker() {
                Danger::Notice
            } else if is_etcd_down && member.roles.contains(&Role::Etcd) {
                Danger::Critical
            } else {
                Danger::Warning
            };
            // The host's rules have failed for the same reason.
            self.findings.retain(|found| {
                found.id != FindingId::HostRule(HostRule::Unreached)
                    || !found.message.contains(&error.what)
            });
            let name = member.name.as_str();
            let message = format!("{name} can't be reached: {}", error.what);
            let finding = Finding::new(FindingId::HostUnreachable, message).on(name);
            self.add(finding.with_danger(danger).with_fix(&error.fix));
        }
    }

    fn add_outage(&mut self, spec: &Cluster, run: &Run, error: &ObserveError) {
        let causes = match error {
            _ if run.unfinished().is_some() => Vec::new(),
            ObserveError::Cluster(error) => diagnose_outage(spec, error, self.at),
            _ => diagnose(spec, spec.etcd_members(), false, self.at),
        };
        if causes.is_empty() && run.unfinished().is_none() && are_all_bare(spec, self.at) {
            let message = "no host has etcd's data or the files that start it, as before the \
                           cluster is created, or after kubeadm reset or a new installation";
            let finding = Finding::new(FindingId::EtcdNotSetUp, message);
            self.add(finding.with_fix_if("to create an empty cluster", "etcdha apply"));
            // Issuing certificates would not help, and a new CA is the last thing that somebody
            // who wants the old cluster back should make.
            let missing_file = FindingId::CertificateRule(CertificateRule::MissingFile);
            self.findings.retain(|found| found.id != missing_file);
        }
        for cause in causes {
            self.add(cause.finding(Danger::Critical));
        }
        if run.unfinished().is_none() {
            self.findings.extend(pods::diagnose(spec, &[]));
        }
        let rejection = match error {
            ObserveError::Cluster(error) => error.rejection(),
            _ => None,
        };
        let Some(rejection) = rejection else {
            return self.add(Finding::new(FindingId::EtcdUnreachable, error));
        };
        // Other clients may have the same trouble with certificates, but have their own user.
        let id = if rejection.is_about_user() {
            FindingId::UserNeeded
        } else {
            FindingId::EtcdUnreachable
        };
        let message = format!("not checked: {} ({error})", rejection.cause());
        self.add(Finding::new(id, message).with_fix(rejection.fix()));
    }
}
