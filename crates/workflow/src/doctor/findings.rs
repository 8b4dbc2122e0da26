//! Ranks the results of the checks. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Display;

use etcdha_host::node::check::Rule as NodeRule;
use etcdha_model::{
    EtcdVersion, NodeName, Severity, bytes, counted, shell_word, without_private_keys,
};
use etcdha_pki::check::Rule;
use jiff::SignedDuration;

use super::Danger::{Critical, Notice, Warning};
use super::hosts::HostFacts;
use super::{Area, Danger, Examination, Expiry, Finding, JobRun};
use crate::certs::check::CheckReport;
use crate::certs::inventory::Inventory;
use crate::certs::lifetime::BACKDATE;
use crate::cluster::overview::Overview;
use crate::cluster::status::ClusterStatus;
use crate::node::check::{CheckedNode, NodeCheckReport};
use crate::snapshot::schedule;

const QUOTA_WARNING_PERCENT: u64 = 80;

/// A weekly drill may be a day late.
const MAX_DRILL_AGE: SignedDuration = SignedDuration::from_hours(8 * 24);

/// Splits a line of `status` into the problem and its advice.
fn split(line: &str) -> (&str, Option<&str>) {
    if let Some((problem, fix)) = line.split_once("; fix: ") {
        return (problem, Some(fix));
    }
    let Some(command) = line.find(": etcdha ").or_else(|| line.find(" there: ")) else {
        return (line, None);
    };
    // A clause before the command is its condition.
    match line[..command]
        .rfind("; ")
        .or_else(|| line[command..].starts_with(':').then_some(command))
    {
        Some(at) => (&line[..at], Some(&line[at + 2..])),
        None => (line, None),
    }
}

impl Examination {
    pub(super) fn add(
        &mut self,
        danger: Danger,
        area: Area,
        message: impl Display,
        fix: Option<&str>,
    ) {
        let message = without_private_keys(&message.to_string()).into_owned();
        self.findings.push(Finding {
            danger,
            area,
            message,
            fix: fix.map(str::to_owned),
        });
    }

    fn add_lines(&mut self, danger: Danger, area: Area, lines: &[String], fallback: Option<&str>) {
        for (message, fix) in lines.iter().map(|it| split(it)) {
            self.add(danger, area, message, fix.or(fallback));
        }
    }

    pub(super) fn add_result<T>(
        &mut self,
        area: Area,
        result: Result<T, impl Error>,
        add: impl FnOnce(&mut Self, T),
    ) {
        match result {
            Ok(found) => add(self, found),
            Err(error) => {
                let causes = std::iter::successors(error.source(), |it| (*it).source());
                self.add(
                    Warning,
                    area,
                    causes.fold(format!("not checked: {error}"), |text, it| {
                        format!("{text}: {it}")
                    }),
                    None,
                );
            }
        }
    }

    pub(super) fn add_overview(&mut self, overview: Overview) {
        let (etcd, level) = (&overview.cluster, |is_critical| {
            if is_critical { Critical } else { Warning }
        });
        self.add_lines(
            level(etcd.is_critical()),
            Area::Etcd,
            &etcd.problems,
            etcd.advice().as_deref(),
        );
        self.add_lines(Notice, Area::Etcd, &etcd.notes, None);
        self.add_limits(etcd);
        let danger = level(overview.apiservers.iter().all(|it| it.ready.is_err()));
        self.add_lines(
            danger,
            Area::Kubernetes,
            &overview.kubernetes_problems(),
            None,
        );
        if let Some(plane) = &overview.control_plane {
            for weakness in &plane.weaknesses {
                self.add(
                    if plane.problems.is_empty() {
                        Notice
                    } else {
                        Warning
                    },
                    Area::Kubernetes,
                    &weakness.message,
                    Some(&weakness.fix),
                );
            }
            self.add_lines(Notice, Area::Kubernetes, &plane.notes, None);
            for it in &plane.unchecked {
                self.add(Notice, Area::Kubernetes, format!("not checked: {it}"), None);
            }
        }
        self.overview = Some(overview);
    }

    fn add_limits(&mut self, etcd: &ClusterStatus) {
        for row in &etcd.members {
            let Some((live, &quota)) = row.live.as_ref().zip(self.quotas.get(&row.name)) else {
                continue;
            };
            let limit = quota / 100 * QUOTA_WARNING_PERCENT;
            let fix = if live.db_in_use < limit {
                "etcdha defrag --always"
            } else {
                "raise etcd.quotaBackendBytes, then: etcdha member restart --settings"
            };
            if live.db_size >= limit && !row.has_only_alarms {
                self.add(
                    Warning,
                    Area::Etcd,
                    format!(
                        "the database of {} has {} of its quota of {}",
                        row.name,
                        bytes(live.db_size),
                        bytes(quota)
                    ),
                    Some(fix),
                );
            }
        }
        for release in etcd
            .versions
            .iter()
            .filter_map(|it| it.parse::<EtcdVersion>().ok())
        {
            let ((major, minor), faults) = (release.minor(), Vec::from_iter(release.faults()));
            let fixed = faults
                .iter()
                .flat_map(|it| it.releases)
                .filter(|it| it.minor == minor)
                .map(|it| it.fixed)
                .max();
            if let Some((worst, patch)) = faults.first().zip(fixed) {
                let message = format!(
                    "etcd {release} has {}; at worst it {}",
                    counted(faults.len(), "known fault"),
                    worst.what
                );
                self.add(
                    Notice,
                    Area::Etcd,
                    message,
                    Some(&format!("etcdha upgrade --to {major}.{minor}.{patch}")),
                );
            }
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
        for ((danger, _, fix), (mut message, count)) in groups {
            message.extend(
                (count > 1).then(|| format!(" (and {} more in etcdha certs check)", count - 1)),
            );
            self.add(danger, Area::Certificates, message, Some(&fix));
        }
        self.add_unchecked(Area::Certificates, &report.not_checked);
        if !report.not_compared.is_empty() {
            let servers = report.not_compared.join(", ");
            let message = format!("no answer, so only the files were checked: {servers}");
            self.add(Notice, Area::Certificates, message, None);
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

    fn add_unchecked(&mut self, area: Area, names: &[NodeName]) {
        if !names.is_empty() {
            self.add(
                Notice,
                area,
                format!(
                    "not checked on {}",
                    Vec::from_iter(names.iter().map(NodeName::as_str)).join(", ")
                ),
                None,
            );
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
            self.add(
                Critical,
                Area::Certificates,
                message,
                Some("correct the wrong clock, then: etcdha doctor"),
            );
        }
    }

    pub(super) fn add_nodes(&mut self, report: NodeCheckReport) {
        self.add_clocks(&report.nodes);
        let mut groups: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for it in report.findings {
            let danger = if it.severity == Severity::Error {
                Warning
            } else {
                Notice
            };
            // Without DNS, each node would be listed once for every other.
            let message = if it.rule == NodeRule::NameDiffers && danger == Notice {
                "the names of some nodes don't resolve; etcdha node check lists them".to_owned()
            } else {
                it.message
            };
            groups
                .entry((danger, message, it.fix))
                .or_default()
                .insert(it.location.to_string());
        }
        for ((danger, message, fix), nodes) in groups {
            self.add(
                danger,
                Area::Hosts,
                format!("{}: {message}", Vec::from_iter(nodes).join(", ")),
                Some(&fix),
            );
        }
        self.add_unchecked(Area::Hosts, &report.not_checked);
    }

    pub(super) fn add_host(&mut self, name: &NodeName, facts: HostFacts, is_idle: bool) {
        self.quotas.extend(facts.quota);
        self.drills
            .extend(facts.drill.map(|it| (name.to_string(), it)));
        for path in facts.old_data {
            self.add(
                Notice,
                Area::Runs,
                format!("{name} keeps the data of a removed member"),
                Some(&format!(
                    "if you don't need it, run there: rm -r {}",
                    shell_word(&path)
                )),
            );
        }
        for server in facts.drained.iter().filter(|_| is_idle) {
            self.add(
                Warning,
                Area::Runs,
                format!("an abandoned run has left {server} drained on {name}"),
                Some("etcdha apply"),
            );
        }
    }

    pub(super) fn add_backups(&mut self, found: schedule::status::Findings) {
        self.add_lines(
            Warning,
            Area::Backups,
            &[found.problems, found.notes].concat(),
            None,
        );
        // Another tool may take them.
        if found.schedules.is_empty() {
            self.add(
                Notice,
                Area::Backups,
                "no snapshot schedule was found",
                Some("etcdha snapshot schedule install --as systemd /var/backups/etcd"),
            );
        }
        let runs = found
            .schedules
            .into_iter()
            .filter_map(|(host, run)| Some((host, run?)));
        self.snapshots.extend(runs.map(|(host, it)| {
            (
                host,
                JobRun {
                    at: it.finished_at,
                    succeeded: it.error.is_none(),
                },
            )
        }));
        let fix = Some(
            "etcdha snapshot drill LOCATION --metrics-file FILE, with the FILE of --drill-metrics",
        );
        match self.drills.clone().into_iter().max_by_key(|(_, it)| it.at) {
            None => self.add(
                Notice,
                Area::Backups,
                "no drill shows that a snapshot can be restored",
                fix,
            ),
            Some((host, last)) if !last.succeeded => self.add(
                Warning,
                Area::Backups,
                format!("the last drill ({host}) has failed"),
                fix,
            ),
            Some((host, last)) if self.at.duration_since(last.at) > MAX_DRILL_AGE => {
                self.add(
                    Warning,
                    Area::Backups,
                    format!("the last drill ({host}) was on {}", last.at.strftime("%F")),
                    fix,
                );
            }
            Some(_) => {}
        }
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

    #[test]
    fn advice_keeps_its_condition() {
        assert_eq!(split("a; fix: b"), ("a", Some("b")));
        assert_eq!(split("a: b: etcdha c"), ("a: b", Some("etcdha c")));
        assert_eq!(split("a; if b: etcdha c"), ("a", Some("if b: etcdha c")));
        assert_eq!(split("a; run there: b"), ("a", Some("run there: b")));
        assert_eq!(split("a: b; c"), ("a: b; c", None));
    }
}
