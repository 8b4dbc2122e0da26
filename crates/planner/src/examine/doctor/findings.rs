//! The rules of `doctor` for etcd, certificates, backups and earlier runs.

use std::collections::BTreeMap;

use etcdha_inventory::matching::is_listed_as;
use etcdha_inventory::{Certificates, HostFacts, Inventory, JobRun};
use etcdha_model::{ClusterSpec, EtcdVersion, NodeName, Severity, advice, bytes, counted};
use etcdha_pki::check::{self, Rule};
use etcdha_steps::Target;
use jiff::SignedDuration;

use super::Examination;
use crate::Request;
use crate::examine::overview::Overview;
use crate::examine::release_notes::change_of_release;
use crate::examine::schedules::survival;
use crate::examine::status::ClusterStatus;
use crate::examine::{advice, schedules};
use crate::findings::Danger::{Critical, Notice, Warning};
use crate::findings::{Finding, FindingId, Fix, v2_keys};
use crate::request::{Query, RemoveRequest, SnapshotRequest, WorkflowRequest};

const QUOTA_WARNING_PERCENT: u64 = 80;

/// A weekly drill may be a day late.
const MAX_DRILL_AGE: SignedDuration = SignedDuration::from_hours(8 * 24);

/// Advises an upgrade. The kubelet pulls an image by itself, but nothing installs a program for a
/// service.
fn with_upgrade(finding: Finding, spec: &ClusterSpec, to: EtcdVersion) -> Finding {
    Finding {
        fix: Some(change_of_release(
            Some(spec),
            to,
            false,
            "each member's host",
        )),
        ..finding
    }
}

/// Returns true for a node that is declared, but is no member and has no apiserver yet. It gets its
/// certificates when it joins.
fn is_to_join(inventory: &Inventory, name: &NodeName) -> bool {
    let Some((spec, view)) = inventory.declared.as_ref().zip(inventory.etcd.known()) else {
        return false;
    };
    let mut rows = inventory.apiserver_rows().iter();
    let has_apiserver = rows.any(|row| row.node == name.as_str() && !row.pod.is_absent());
    let is_listed = |node| {
        view.members
            .iter()
            .any(|listed| is_listed_as(spec, node, listed))
    };
    !has_apiserver
        && spec
            .etcd_members()
            .any(|node| node.name == *name && !is_listed(node))
}

/// The rules of `certs check` advise without knowing the cluster, which this takes into account.
fn fix_of(violation: &check::Finding, report: &Certificates, inventory: &Inventory) -> Fix {
    let node = violation.location.node.as_ref();
    let pods = node.and_then(|node| inventory.host(node)?.pods.known());
    if matches!(violation.rule, Rule::MissingFile | Rule::EmptyFile)
        && let Some(master) = pods.filter(|it| !it.lost_files.is_empty())
        && let Some(fix) = crate::examine::pods::put_back_for_member(inventory, &master.name)
    {
        return fix;
    }
    match violation.rule {
        Rule::Expired | Rule::ExpiresSoon => {
            let mut expiries = report.expiries.iter();
            let expiry = expiries.find(|expiry| expiry.shown == violation.location.path);
            let request =
                expiry.and_then(|expiry| advice::renewal_of(expiry, inventory.collected_at));
            let Some(request) = request else {
                return Fix::action(&violation.fix);
            };
            let mut fix = Fix::request(request);
            advice::widen_renewal(&mut fix, inventory);
            fix
        }
        Rule::MissingFile if inventory.signing_key.is_absent() => {
            Fix::action("put it back from a backup; without the CA's key, etcdha can't issue it")
        }
        _ => Fix::action(&violation.fix),
    }
}

impl Examination {
    pub(super) fn add(&mut self, finding: Finding) {
        self.findings.push(finding);
    }

    /// Records that a check could not run. `id` says which one.
    pub(super) fn add_failure(&mut self, id: FindingId, why: &str) {
        self.add(Finding::new(id, format!("not checked: {why}")).with_danger(Warning));
    }

    pub(super) fn add_runs(&mut self, inventory: &Inventory) {
        if let Some(file) = inventory.rotation.known() {
            let (message, request) = crate::guards::rotation::unfinished(file);
            let finding = Finding::new(FindingId::RotationUnfinished, message);
            self.add(finding.with_request(Request::Certificates(request)));
        }
        let Some(runs) = inventory.runs.known() else {
            return;
        };
        match &runs.unfinished {
            Some(run) if run.is_running => {
                self.add(Finding::new(FindingId::RunInProgress, &run.description));
            }
            Some(run) if run.is_by_doctor => {
                self.add(
                    Finding::new(FindingId::RunUnfinished, &run.description)
                        .with_request(WorkflowRequest::Resume),
                );
            }
            Some(run) => {
                let finding = Finding::new(FindingId::RunUnfinished, &run.description);
                let fix = Fix::request(WorkflowRequest::Resume)
                    .when("to finish it")
                    .or_else(advice!(
                        "or undo it as far as possible: {}; or leave things as they are: {}",
                        WorkflowRequest::Undo,
                        WorkflowRequest::Abandon
                    ));
                self.add(finding.with_fix(fix));
            }
            None => {}
        }
        // Receipts only say where such files may be. `node clean` writes none for a host without any.
        let is_clean = |host: &HostFacts| {
            let data = host.data.known();
            host.setup.is_absent() && data.is_some_and(|it| !it.has_log && !it.has_remains)
        };
        let uncleaned = runs.removals.uncleaned.iter();
        for name in uncleaned.filter(|name| !inventory.host(name).is_some_and(is_clean)) {
            let message = format!("{name} may still have the files of a removed member");
            let finding = Finding::new(FindingId::RemovedMemberFiles, message);
            self.add(finding.with_request(Request::Clean(RemoveRequest::new(name))));
        }
    }

    pub(super) fn add_overview(
        &mut self,
        overview: Overview,
        inventory: &Inventory,
        spec: &ClusterSpec,
    ) {
        let etcd = &overview.cluster;
        for mut finding in etcd.problems.iter().cloned() {
            // This advice depends on all members together, so `status` gives it once at the end.
            if matches!(finding.id, FindingId::MemberDown | FindingId::SecondCluster)
                && let Some(advice) = etcd.advice()
            {
                finding.fix = Some(advice);
            }
            self.add(finding);
        }
        self.findings.extend(etcd.notes.iter().cloned());
        self.add_quotas(etcd);
        self.add_known_faults(etcd, spec);
        self.findings.extend(overview.kubernetes_problems());
        self.findings.extend(overview.kubernetes_notes());
        if let Some(plane) = &overview.control_plane {
            self.findings.extend(plane.weaknesses.iter().cloned());
            for what in &plane.unchecked {
                let message = format!("not checked: {what}");
                self.add(Finding::new(FindingId::KubernetesNotChecked, message));
            }
        }
        if let Some(contents) = inventory.etcd_details.v2_contents.known() {
            let finding = Finding::new(FindingId::V2Keys, v2_keys::lacking(contents));
            self.add(finding.with_fix(v2_keys::FIX));
        }
        self.overview = Some(overview);
    }

    fn add_quotas(&mut self, etcd: &ClusterStatus) {
        for row in &etcd.members {
            let Some((live, &quota)) = row.live.as_ref().zip(self.quotas.get(&row.name)) else {
                continue;
            };
            let limit = quota / 100 * QUOTA_WARNING_PERCENT;
            if live.db_size < limit || row.has_only_alarms {
                continue;
            }
            let message = format!(
                "the database of {} has {} of its quota of {}",
                row.name,
                bytes(live.db_size),
                bytes(quota)
            );
            let finding = Finding::new(FindingId::QuotaNearlyFull, message);
            let names = Vec::new();
            self.add(if live.db_in_use < limit {
                finding.with_request(Request::Defragment {
                    names,
                    always: true,
                })
            } else {
                let finding = finding.with_fix("raise etcd.quotaBackendBytes");
                finding.with_request(Request::ApplySettings { names })
            });
        }
    }

    fn add_known_faults(&mut self, etcd: &ClusterStatus, spec: &ClusterSpec) {
        let releases = etcd.versions.iter();
        for release in releases.filter_map(|text| text.parse::<EtcdVersion>().ok()) {
            let (major, minor) = release.minor();
            let ranges = release.faults().flat_map(|fault| fault.releases);
            let ranges = ranges.filter(|range| range.minor == minor);
            let Some(patch) = ranges.map(|range| range.fixed).max() else {
                continue;
            };
            // Which fault is the worst depends on how the cluster is used, so none is singled out.
            let message = format!(
                "etcd {release} has {}, which later releases have fixed",
                counted(release.faults().count(), "known fault")
            );
            let finding = Finding::new(FindingId::ReleaseFaults, message);
            self.add(with_upgrade(
                finding,
                spec,
                EtcdVersion::new(major, minor, patch),
            ));
        }
    }

    /// A whole cluster's certificates expire together, so findings with one fix become one.
    pub(super) fn add_certificates(&mut self, inventory: &Inventory) {
        if let Some(why) = inventory.certificates.failure() {
            self.add_failure(FindingId::CertificatesNotChecked, why);
        }
        let Some(report) = inventory.certificates.known() else {
            return;
        };
        let mut groups = BTreeMap::new();
        for violation in &report.violations {
            let node = violation.location.node.as_ref();
            if violation.rule == Rule::MissingFile
                && node.is_some_and(|node| is_to_join(inventory, node))
            {
                continue;
            }
            let danger = match (violation.rule, violation.severity) {
                (Rule::Expired | Rule::NotYetValid | Rule::KeyMismatch, _) => Critical,
                (Rule::ExpiresSoon | Rule::StaleCrl, _) | (_, Severity::Error) => Warning,
                _ => Notice,
            };
            let fix = fix_of(violation, report, inventory);
            let first = format!(
                "{}: {}",
                violation.location.path.display(),
                violation.message
            );
            let key = (danger, violation.rule, fix.to_string());
            let (_, _, count) = groups.entry(key).or_insert((first, fix, 0));
            *count += 1;
        }
        for ((danger, rule, _), (mut message, fix, count)) in groups {
            if count > 1 {
                message += &format!(" (and {} more in {})", count - 1, Query::CheckCertificates);
            }
            let finding = Finding::new(FindingId::CertificateRule(rule), message);
            self.add(Finding {
                fix: Some(fix),
                ..finding.with_danger(danger)
            });
        }
        self.add_unchecked(FindingId::CertificatesNotChecked, &report.not_checked);
        if !report.not_compared.is_empty() {
            let servers = report.not_compared.join(", ");
            let message = format!("no answer, so only the files were checked: {servers}");
            self.add(Finding::new(FindingId::CertificatesNotCompared, message));
        }
        self.expiries.clone_from(&report.expiries);
    }

    pub(super) fn add_unchecked(&mut self, id: FindingId, names: &[NodeName]) {
        if !names.is_empty() {
            let names: Vec<_> = names.iter().map(NodeName::as_str).collect();
            let message = format!("not checked on {}", names.join(", "));
            self.add(Finding::new(id, message));
        }
    }

    pub(super) fn add_schedules(&mut self, inventory: &Inventory) {
        let found = schedules::Findings::of(inventory);
        let mut servers = inventory
            .declared
            .iter()
            .flat_map(ClusterSpec::all_but_workers)
            .peekable();
        let was_any_seen = servers.peek().is_none()
            || servers.any(|member| {
                inventory
                    .host(&member.name)
                    .is_some_and(HostFacts::is_reached)
            });
        // This is only a notice, because another tool may take the snapshots.
        if was_any_seen && found.schedules.is_empty() && found.problems.is_empty() {
            let is_declared = inventory
                .declared
                .as_ref()
                .is_some_and(|it| it.backup.is_some());
            let finding = Finding::new(FindingId::NoSchedule, "no snapshot schedule was found");
            self.add(
                finding.with_request(if survival::lacks_recipient(inventory) {
                    SnapshotRequest::EncryptBackups
                } else {
                    SnapshotRequest::InstallSchedule { is_declared }
                }),
            );
        }
        self.findings.extend(found.problems);
        self.findings.extend(found.notes);
        self.backup_survives = match survival::judge(&found.schedules, inventory) {
            survival::Verdict::NoBackup => None,
            survival::Verdict::Survives => Some(true),
            survival::Verdict::Insufficient(finding) => {
                self.findings.push(*finding);
                Some(false)
            }
        };
        self.unsaved_seconds = found.unsaved_seconds;
        for (host, last_run) in found.schedules {
            let Some(last_run) = last_run else { continue };
            let run = JobRun {
                at: last_run.finished_at,
                succeeded: last_run.error.is_none(),
            };
            self.snapshots.insert(host, run);
        }
    }

    /// Judges the last drill of any host.
    pub(super) fn add_drills(&mut self, inventory: &Inventory) {
        let operator = &inventory.operator;
        let hosts = inventory.hosts.iter();
        let hosts = hosts.map(|host| (host.name.as_str(), &host.drill));
        for (host, drill) in hosts.chain([(Target::Operator.name(), &operator.drill)]) {
            self.drills
                .extend(drill.known().map(|run| (host.to_owned(), *run)));
        }
        let finding = match self.drills.iter().max_by_key(|(_, run)| run.at) {
            None => Finding::new(
                FindingId::NoDrill,
                "no drill shows that a snapshot can be restored",
            ),
            Some((host, last)) if !last.succeeded => Finding::new(
                FindingId::DrillFailed,
                format!("the last drill ({host}) has failed"),
            ),
            Some((host, last)) if self.at.duration_since(last.at) > MAX_DRILL_AGE => Finding::new(
                FindingId::DrillOld,
                format!("the last drill ({host}) was on {}", last.at.strftime("%F")),
            ),
            Some(_) => return,
        };
        let metrics_file = operator.drill_metrics.display().to_string();
        self.add(
            finding
                .with_request(SnapshotRequest::RecordDrill { metrics_file })
                .with_condition("where the snapshots are"),
        );
    }
}
