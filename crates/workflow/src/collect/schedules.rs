//! Reads the snapshot schedules of a host, and the records of their last runs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::schedule::{FollowerStatus, LastRun};
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{stat, systemd};
use etcdha_inventory::{Fact, Follower, Inventory, MANIFEST_DIR, Schedule};
use etcdha_manifest::snapshot_job::status_file_in;
use etcdha_planner::commands::schedule::{
    FOLLOWER, JobFile, PACKAGED_UNITS, POD, SERVICE, TIMER, endpoints_in, follower_link,
    recipients_in, timer_link,
};

use crate::Cluster;
use crate::snapshot::files::{FileSources, trust_in_use};

/// Returns true if a schedule is installed on the host.
pub(crate) fn has_schedule(node: &Node) -> Result<bool, FileError> {
    Ok(!observe(node)?.is_empty())
}

pub(super) fn has_timer(node: &Node) -> Result<bool, FileError> {
    Ok(stat::link_at(node.path(timer_link()))?.is_some())
}

pub(crate) fn observe(node: &Node) -> Result<Vec<Schedule>, FileError> {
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
            schedule.follower = follower(node)?;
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

fn follower(node: &Node) -> Result<Option<Follower>, FileError> {
    let path = Path::new(JobFile::Systemd.default_directory()).join(FOLLOWER);
    let link = stat::link_at(node.path(follower_link()))?;
    let Some(unit) = link.map(|_| node.read(&path)).transpose()?.flatten() else {
        return Ok(None);
    };
    let status_file = status_file_in(&String::from_utf8_lossy(&unit));
    let status = status_file
        .map(|path| node.read(&path))
        .transpose()?
        .flatten();
    Ok(Some(Follower {
        status: status.and_then(|bytes| FollowerStatus::parse(&bytes).ok()),
        is_stopped: systemd::is_controllable(&node.host)?
            && systemd::unit_state(&node.host, FOLLOWER)?.is_idle(),
    }))
}

/// Reads the cluster's signers and revocation lists, if there is a backup to compare them with.
pub(super) fn trust(spec: &Cluster, inventory: &Inventory) -> Fact<BTreeMap<String, String>> {
    if !inventory.runs_of_schedules().any(|run| run.files.is_some()) {
        return Fact::NotCollected;
    }
    Fact::Known(trust_in_use(&FileSources {
        // The cluster file itself has no signer.
        cluster: Some((spec.clone(), PathBuf::new())),
        carried: None,
    }))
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
            endpoints: endpoints_in(&String::from_utf8_lossy(&bytes)),
            recipients: Some(recipients_in(&String::from_utf8_lossy(&bytes))),
            last_run: record.and_then(|bytes| LastRun::parse(&bytes).ok()),
            ..Schedule::default()
        }));
    }
    Ok(None)
}
