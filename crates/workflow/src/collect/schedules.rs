//! Reads the snapshot schedules of a host, and the records of their last runs.

use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::schedule::LastRun;
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{stat, systemd};
use etcdha_inventory::{MANIFEST_DIR, Schedule};
use etcdha_manifest::snapshot_job::status_file_in;

use crate::snapshot::schedule::{JobFile, PACKAGED_UNITS, POD, SERVICE, TIMER, timer_link};

/// Returns true if a schedule is installed on the host.
pub(crate) fn has_schedule(node: &Node) -> Result<bool, FileError> {
    Ok(!observe(node)?.is_empty())
}

pub(super) fn has_timer(node: &Node) -> Result<bool, FileError> {
    Ok(stat::link_at(node.path(timer_link()))?.is_some())
}

pub(super) fn observe(node: &Node) -> Result<Vec<Schedule>, FileError> {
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
