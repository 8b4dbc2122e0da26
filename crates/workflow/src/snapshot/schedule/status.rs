//! What `etcdha status` reports about snapshot schedules: runs that failed or are overdue.
//!
//! The job's own record survives a reboot. systemd also knows of runs that failed before the job
//! began. A timer that is not enabled was stopped on purpose, and is not reported.

use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::schedule::LastRun;
use etcdha_host::files::FileError;
use etcdha_host::machine;
use etcdha_host::node::Node;
use etcdha_host::{parallel_map, stat, systemd};
use etcdha_manifest::snapshot_job::status_file_in;

use jiff::Timestamp;

use super::install::{JobFile, POD, SERVICE, TIMER};
use crate::findings::{Finding, FindingId};
use crate::node::files::{MANIFEST_DIR, operator_node};
use crate::{Cluster, node};

/// Where the Debian package has its units.
const PACKAGED_UNITS: &str = "/lib/systemd/system";

/// Messages for `status`.
#[derive(Debug, Default)]
pub struct Findings {
    /// Schedules that don't work.
    pub problems: Vec<Finding>,
    /// Hosts whose schedules could not be checked.
    pub notes: Vec<Finding>,
    /// Each schedule's host and last run.
    pub schedules: Vec<(String, Option<LastRun>)>,
}

impl Findings {
    fn add(&mut self, host: &str, schedules: Vec<Schedule>, now: Timestamp) {
        self.problems.extend(problems(host, &schedules, now));
        self.schedules.extend(
            schedules
                .into_iter()
                .map(|it| (host.to_owned(), it.last_run)),
        );
    }
}

/// An installed schedule.
#[derive(Clone, Debug, Default)]
pub(super) struct Schedule {
    /// True for a static pod, false for a timer.
    pub(super) is_pod: bool,
    /// True if its job records its runs; those of earlier releases don't.
    pub(super) records: bool,
    pub(super) last_run: Option<LastRun>,
    pub(super) service_failed: bool,
    pub(super) timer_stopped: bool,
}

/// Checks the schedules on this machine and on the members' hosts that can be reached.
pub fn check(spec: Option<&Cluster>, now: Timestamp) -> Findings {
    let nodes = spec.into_iter().flat_map(|spec| {
        let members = spec.all_but_workers();
        members.map(|member| (member, spec.node(member)))
    });
    let remote =
        nodes.filter(|(_, node)| !node.host.is_local() && node.host.login_error().is_none());
    let mut findings = Findings::default();
    for (member, schedules) in parallel_map(remote, |(it, node)| (it, observe(&node))) {
        let name = member.name.as_str();
        match schedules {
            Ok(schedules) => {
                // Check the host's identity only now, because that costs several requests.
                let is_right = |spec| node::identity::ensure(spec, [member]).is_ok();
                if !schedules.is_empty() && spec.is_some_and(is_right) {
                    findings.add(name, schedules, now);
                }
            }
            Err(error) => findings.notes.push(unchecked(name, &error)),
        }
    }
    let here = operator_node();
    match observe(&here) {
        Ok(schedules) => findings.add(&machine::name(), schedules, now),
        // An ordinary user may not read manifests, so only report the error if a timer exists.
        Err(error) if has_timer(&here).unwrap_or(false) => {
            findings.notes.push(unchecked(&machine::name(), &error));
        }
        Err(_) => {}
    }
    // This machine may also be a member that was reached by ssh.
    findings
        .problems
        .sort_by(|one, other| one.message.cmp(&other.message));
    findings.problems.dedup();
    findings
}

/// Returns true if a schedule is installed on the host.
pub(crate) fn has_schedule(node: &Node) -> Result<bool, FileError> {
    Ok(!observe(node)?.is_empty())
}

fn unchecked(host: &str, error: &FileError) -> Finding {
    let cause = &error.source;
    let message = format!("{host}: snapshot schedules could not be checked: {error}: {cause}");
    Finding::new(FindingId::ScheduleNotChecked, message)
}

fn has_timer(node: &Node) -> Result<bool, FileError> {
    let units = Path::new(JobFile::Systemd.default_directory());
    let link = node.path(units.join("timers.target.wants")).join(TIMER);
    Ok(stat::link_at(&link)?.is_some())
}

fn observe(node: &Node) -> Result<Vec<Schedule>, FileError> {
    let mut schedules = Vec::new();
    if has_timer(node)? {
        let directories = [JobFile::Systemd.default_directory(), PACKAGED_UNITS];
        let services = directories.map(|directory| Path::new(directory).join(SERVICE));
        // Without its service the link is a leftover of a schedule that was deleted.
        if let Some(mut schedule) = installed(node, &services)? {
            if systemd::is_controllable(&node.host)? {
                schedule.service_failed = systemd::unit_state(&node.host, SERVICE)?.has_failed();
                schedule.timer_stopped = systemd::unit_state(&node.host, TIMER)?.is_idle();
            }
            schedules.push(schedule);
        }
    }
    let pod = installed(node, &[Path::new(MANIFEST_DIR).join(POD)])?;
    schedules.extend(pod.map(|schedule| Schedule {
        is_pod: true,
        ..schedule
    }));
    Ok(schedules)
}

/// Reads the first of these files that exists, and the record that it names.
fn installed(node: &Node, paths: &[PathBuf]) -> Result<Option<Schedule>, FileError> {
    for path in paths {
        let Some(bytes) = node.read(path)? else {
            continue;
        };
        let status_file = status_file_in(&String::from_utf8_lossy(&bytes));
        let record = match &status_file {
            Some(path) => node.read(path)?,
            None => None,
        };
        return Ok(Some(Schedule {
            records: status_file.is_some(),
            last_run: record.and_then(|bytes| LastRun::parse(&bytes).ok()),
            ..Schedule::default()
        }));
    }
    Ok(None)
}

pub(super) fn problems(host: &str, schedules: &[Schedule], now: Timestamp) -> Vec<Finding> {
    let problem = |schedule: &Schedule| {
        let advice = if schedule.is_pod {
            "/var/log/pods/kube-system_etcdha-snapshot-*"
        } else {
            "journalctl -u etcdha-snapshot; to try again: systemctl start etcdha-snapshot"
        };
        let time = |run: &LastRun| run.finished_at.strftime("%Y-%m-%d %H:%MZ").to_string();
        let what = match &schedule.last_run {
            _ if schedule.timer_stopped => {
                let message = format!(
                    "{host}: no snapshots are taken, because {TIMER} is enabled but stopped"
                );
                let finding = Finding::new(FindingId::ScheduleFails, message);
                return Some(finding.with_fix_if("run there", format!("systemctl start {TIMER}")));
            }
            Some(
                run @ LastRun {
                    error: Some(error), ..
                },
            ) => {
                format!(
                    "the last scheduled snapshot failed at {}: {error}",
                    time(run)
                )
            }
            _ if schedule.service_failed => "the last scheduled snapshot failed".to_owned(),
            Some(run) if run.is_overdue(now) => {
                format!(
                    "a scheduled snapshot is overdue: the last run ended at {}",
                    time(run)
                )
            }
            // A timer that was enabled by hand may still be waiting for its first run.
            None if schedule.is_pod && schedule.records => {
                "the snapshot pod has not finished a run".to_owned()
            }
            _ => return None,
        };
        let finding = Finding::new(FindingId::ScheduleFails, format!("{host}: {what}"));
        Some(finding.with_fix_if("see there", advice))
    };
    schedules.iter().filter_map(problem).collect()
}
