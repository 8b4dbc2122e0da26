//! Turns the results of the checks into findings. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::Path;

use etcdha_host::node::check::Rule as NodeRule;
use etcdha_model::{
    ClusterSpec, EtcdVersion, NodeName, Role, Severity, bytes, counted, shell_word,
};
use etcdha_pki::check::Rule;
use jiff::SignedDuration;

use super::hosts::{HostFacts, KUBELET_SERVING};
use super::{Examination, Expiry, JobRun};
use crate::certs::check::CheckReport;
use crate::certs::inventory::Inventory;
use crate::certs::lifetime::BACKDATE;
use crate::cluster::overview::Overview;
use crate::cluster::status::ClusterStatus;
use crate::findings::Danger::{Critical, Notice, Warning};
use crate::findings::{Finding, FindingId};
use crate::node::check::{CheckedNode, NodeCheckReport};
use crate::snapshot::schedule;

const QUOTA_WARNING_PERCENT: u64 = 80;

/// A weekly drill may be a day late.
const MAX_DRILL_AGE: SignedDuration = SignedDuration::from_hours(8 * 24);

/// Without a limit, the snapshots would fill the disk that etcd usually shares with them.
const INSTALL_SCHEDULE: &str =
    "etcdha snapshot schedule install --as systemd /var/backups/etcd --keep-last 8";

/// The kubelet pulls an image by itself, but nothing installs a program for a service.
fn upgrade_advice(spec: &ClusterSpec, release: &str) -> String {
    let mut members = spec.members.iter();
    if members.any(|member| member.roles.contains(&Role::Etcd) && !spec.is_static_pod(member)) {
        format!(
            "put etcd {release} on each member's host, then: etcdha upgrade --to {release} \
             --binary /PATH/etcd"
        )
    } else {
        format!("etcdha upgrade --to {release}")
    }
}

impl Examination {
    pub(super) fn add(&mut self, finding: Finding) {
        self.findings.push(finding);
    }

    /// Records that a check could not run. `id` says which one.
    pub(super) fn add_failure(&mut self, id: FindingId, error: &dyn Error) {
        let mut message = format!("not checked: {error}");
        for cause in std::iter::successors(error.source(), |cause| (*cause).source()) {
            message += &format!(": {cause}");
        }
        self.add(Finding::new(id, message).with_danger(Warning));
    }

    pub(super) fn add_overview(&mut self, overview: Overview, spec: &ClusterSpec) {
        let etcd = &overview.cluster;
        for mut finding in etcd.problems.iter().cloned() {
            // This advice depends on all members together, so `status` gives it once at the end.
            if matches!(finding.id, FindingId::MemberDown | FindingId::SecondCluster)
                && let Some(advice) = etcd.advice()
            {
                finding = finding.with_fix(advice);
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
            let fix = if live.db_in_use < limit {
                "etcdha defrag --always"
            } else {
                "raise etcd.quotaBackendBytes, then: etcdha member restart --settings"
            };
            let message = format!(
                "the database of {} has {} of its quota of {}",
                row.name,
                bytes(live.db_size),
                bytes(quota)
            );
            self.add(Finding::new(FindingId::QuotaNearlyFull, message).with_fix(fix));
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
                "etcd {release} has {}; see docs/etcd-releases.md",
                counted(release.faults().count(), "known fault")
            );
            let fix = upgrade_advice(spec, &format!("{major}.{minor}.{patch}"));
            self.add(Finding::new(FindingId::ReleaseFaults, message).with_fix(fix));
        }
    }

    /// A whole cluster's certificates expire together, so findings with one fix become one.
    pub(super) fn add_certificates(&mut self, report: CheckReport, inventory: &Inventory) {
        let (mut groups, has_all) = (
            BTreeMap::new(),
            report.findings.iter().any(|it| it.fix.ends_with("--all")),
        );
        for mut it in report.findings {
            let danger = match (it.rule, it.severity) {
                (Rule::Expired | Rule::NotYetValid | Rule::KeyMismatch, _) => Critical,
                (Rule::ExpiresSoon | Rule::StaleCrl, _) | (_, Severity::Error) => Warning,
                _ => Notice,
            };
            if has_all && it.fix == "etcdha certs renew" {
                it.fix += " --all";
            }
            let first = format!("{}: {}", it.location.path.display(), it.message);
            groups
                .entry((danger, it.rule, it.fix))
                .or_insert((first, 0))
                .1 += 1;
        }
        for ((danger, rule, fix), (mut message, count)) in groups {
            if count > 1 {
                message += &format!(" (and {} more in etcdha certs check)", count - 1);
            }
            let finding = Finding::new(FindingId::CertificateRule(rule), message);
            self.add(finding.with_danger(danger).with_fix(fix));
        }
        self.add_unchecked(FindingId::CertificatesNotChecked, &report.not_checked);
        if !report.not_compared.is_empty() {
            let servers = report.not_compared.join(", ");
            let message = format!("no answer, so only the files were checked: {servers}");
            self.add(Finding::new(FindingId::CertificatesNotCompared, message));
        }
        let at = self.at;
        self.expiries.extend(
            inventory
                .files
                .iter()
                .filter(|it| !it.is_rotated_by_kubelet(at))
                .filter_map(|file| {
                    Some(Expiry {
                        not_after: file.certificates().map(|it| it.not_after).min()?,
                        node: file.node.name.to_string(),
                        path: file.path.display().to_string(),
                    })
                }),
        );
        self.expiries.sort();
    }

    fn add_unchecked(&mut self, id: FindingId, names: &[NodeName]) {
        if !names.is_empty() {
            let names: Vec<_> = names.iter().map(NodeName::as_str).collect();
            let message = format!("not checked on {}", names.join(", "));
            self.add(Finding::new(id, message));
        }
    }

    /// `node check` compares the hosts with each other, but expiries are judged by this machine.
    fn add_clocks(&mut self, nodes: &[CheckedNode]) {
        let offsets = nodes.iter().map(|it| {
            (
                SignedDuration::from_secs(it.clock_ahead / 1000).abs(),
                &it.name,
            )
        });
        if let Some((offset, name)) = offsets.max().filter(|(it, _)| *it >= BACKDATE) {
            let message = format!(
                "the clocks of {name} and of this machine differ by {offset:#}, so valid \
                 certificates may look invalid, and healthy servers down"
            );
            let fix = "correct the wrong clock, then: etcdha doctor";
            self.add(Finding::new(FindingId::ClockDiffers, message).with_fix(fix));
        }
    }

    pub(super) fn add_nodes(&mut self, report: NodeCheckReport) {
        self.add_clocks(&report.nodes);
        let mut groups: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for found in report.findings {
            let danger = match (found.severity, found.rule) {
                (Severity::Error, _) => Warning,
                // A kubeadm cluster works without names for its nodes, and most have none.
                (_, NodeRule::NameDiffers) => continue,
                _ => Notice,
            };
            let nodes = groups.entry((danger, found.rule, found.message, found.fix));
            nodes.or_default().insert(found.location.to_string());
        }
        for ((danger, rule, message, fix), nodes) in groups {
            let message = format!("{}: {message}", Vec::from_iter(nodes).join(", "));
            let finding = Finding::new(FindingId::HostRule(rule), message);
            self.add(finding.with_danger(danger).with_fix(fix));
        }
        self.add_unchecked(FindingId::HostsNotChecked, &report.not_checked);
    }

    pub(super) fn add_host(&mut self, name: &NodeName, facts: HostFacts, is_idle: bool) {
        self.quotas.extend(facts.quota);
        self.drills
            .extend(facts.drill.map(|run| (name.to_string(), run)));
        for path in facts.old_data {
            let message = format!("{name} keeps the data of a removed member");
            let action = format!("rm -r {}", shell_word(&path));
            let finding = Finding::new(FindingId::RemovedMemberData, message);
            self.add(finding.with_fix_if("if you don't need it, run there", action));
        }
        if let Some(end) = facts.kubelet_serving_end.filter(|end| *end < self.at) {
            let message = format!(
                "the self-signed certificate that the kubelet of {name} serves expired at {end}, \
                 so clients that verify it can't connect"
            );
            let fix = format!(
                "on {name}: rm {KUBELET_SERVING}.crt {KUBELET_SERVING}.key && systemctl restart \
                 kubelet"
            );
            self.add(Finding::new(FindingId::KubeletServingExpired, message).with_fix(fix));
        }
        // A run that is under way drains apiservers on purpose.
        if is_idle {
            for server in &facts.drained {
                let message = format!("an abandoned run has left {server} drained on {name}");
                self.add(Finding::new(FindingId::DrainLeft, message).with_fix("etcdha apply"));
            }
        }
    }

    pub(super) fn add_schedules(&mut self, found: schedule::status::Findings) {
        self.findings.extend(found.problems);
        self.findings.extend(found.notes);
        // This is only a notice, because another tool may take the snapshots.
        if found.schedules.is_empty() {
            let finding = Finding::new(FindingId::NoSchedule, "no snapshot schedule was found");
            self.add(finding.with_fix(INSTALL_SCHEDULE));
        }
        for (host, last_run) in found.schedules {
            let Some(last_run) = last_run else { continue };
            let run = JobRun {
                at: last_run.finished_at,
                succeeded: last_run.error.is_none(),
            };
            self.snapshots.insert(host, run);
        }
    }

    /// Judges the last drill of any host. `metrics` is the file in which drills are looked for.
    pub(super) fn add_drills(&mut self, metrics: &Path) {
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
        let action = format!(
            "etcdha snapshot drill DIRECTORY --metrics-file {}",
            shell_word(metrics)
        );
        self.add(finding.with_fix_if("where the snapshots are", action));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_could_explain_an_expiry_is_critical() {
        for (clock_ahead, expected) in [(299_000, None), (-300_000, Some(Critical))] {
            let mut found = Examination::default();
            found.add_clocks(&[CheckedNode {
                name: "m1".parse().unwrap(),
                clock_ahead,
                disk: None,
            }]);
            assert_eq!(found.findings.first().map(|it| it.danger), expected);
        }
    }
}
