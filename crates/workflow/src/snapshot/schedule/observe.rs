//! Collects the state of a schedule on a host. Read-only.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::node::check::listeners;
use etcdha_host::systemd;
use etcdha_manifest::snapshot_job::is_ours;
use etcdha_steps::Action;

use super::host_files::{ScheduleError, carried_on};
use super::install::{
    FOLLOWER, Follower, InstallRequest, JobFile, POD, SERVICE, ScheduleHost, TIMER, rendered,
};
use crate::hosts::files::removal;
use crate::hosts::program::{self, HostProgram};

/// The state of one host.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// Those of the schedule's files that exist, including the record of its last run.
    pub files: BTreeMap<PathBuf, Vec<u8>>,
    /// True if etcdha can start the job there and see how it ends.
    pub can_run: bool,
    /// True if the timer is enabled and active.
    pub timer_is_on: bool,
    /// True if the host has the unit of a follower that etcdha wrote and can stop.
    pub has_follower: bool,
    /// True if that unit is enabled and active.
    pub follower_is_on: bool,
    /// The steps that remove what an earlier schedule has left, and this one does not use.
    pub outdated: Vec<Action>,
    /// True if systemd says that the service's last run failed.
    pub service_failed: bool,
    /// The program that the service starts; `None` for pods, and for units that are written to
    /// another directory.
    pub program: Option<HostProgram>,
    /// The sockets on which the host listens, if a static pod is to start there.
    pub listeners: Vec<SocketAddr>,
}

/// Observes the host of a request.
///
/// # Errors
/// The directory for the files is missing, or a file or systemd's state can't be read.
fn observe(request: &InstallRequest) -> Result<Observed, FileError> {
    let (node, directory) = (&request.node, &request.directory);
    files::require_dir(node.path(directory))?;
    let is_in_place = directory == Path::new(request.file.default_directory());
    let mut observed = Observed::default();
    match request.file {
        JobFile::Systemd if is_in_place => {
            observed.program = Some(program::observe(node, request.program())?);
            observed.can_run = systemd::is_controllable(&node.host)?;
            if observed.can_run {
                observed.timer_is_on =
                    systemd::is_enabled_and_active(&node.host, "timers.target", TIMER)?;
                observed.service_failed = systemd::unit_state(&node.host, SERVICE)?.has_failed();
            }
        }
        JobFile::StaticPod if is_in_place && node.host.can_run() => {
            observed.can_run = true;
            observed.listeners = listeners(node)?;
        }
        JobFile::Systemd | JobFile::CronJob | JobFile::StaticPod => {}
    }
    let paths = request.file.names().iter().map(|name| directory.join(name));
    let status_file = request.status_file.clone().filter(|_| observed.can_run);
    for path in paths.chain(status_file) {
        if let Some(bytes) = node.read(&path)? {
            observed.files.insert(path, bytes);
        }
    }
    if request.file == JobFile::Systemd {
        add_follower(request, &mut observed)?;
    }
    // A host may have both a pod and a timer, and the other one may need its archive.
    let other = match request.file {
        JobFile::Systemd => Path::new(JobFile::StaticPod.default_directory()).join(POD),
        _ => Path::new(JobFile::Systemd.default_directory()).join(SERVICE),
    };
    if is_in_place && request.file != JobFile::CronJob {
        for path in carried_on(node)? {
            let other = node.read(&other)?.unwrap_or_default();
            let is_used = String::from_utf8_lossy(&other).contains(&*path.to_string_lossy());
            if !is_used && request.carried.as_ref() != Some(&path) {
                observed.outdated.extend(removal(node, &path)?);
            }
        }
    }
    Ok(observed)
}

fn add_follower(request: &InstallRequest, observed: &mut Observed) -> Result<(), FileError> {
    let (node, path) = (&request.node, request.directory.join(FOLLOWER));
    let Some(unit) = node.read(&path)? else {
        return Ok(());
    };
    if is_ours(&String::from_utf8_lossy(&unit)) {
        observed.has_follower = observed.can_run;
        observed.follower_is_on = observed.can_run
            && systemd::is_enabled_and_active(&node.host, "multi-user.target", FOLLOWER)?;
        if request.follower.is_none() {
            observed.outdated.extend(removal(node, &path)?);
        }
    }
    observed.files.insert(path, unit);
    if let Some(Follower { status_file, .. }) =
        request.follower.as_ref().filter(|_| observed.can_run)
        && let Some(status) = node.read(status_file)?
    {
        observed.files.insert(status_file.clone(), status);
    }
    Ok(())
}

/// Renders the files of each request, and observes its host.
///
/// # Errors
/// A path can't be represented in the files, or a host can't be read.
pub fn observe_all(requests: Vec<InstallRequest>) -> Result<Vec<ScheduleHost>, ScheduleError> {
    let hosts = etcdha_host::parallel_map(requests, |request| {
        let texts = rendered(&request).map_err(|it| ScheduleError::Invalid(it.to_string()))?;
        let observed = observe(&request)?;
        Ok((request, texts, observed))
    });
    hosts.into_iter().collect()
}
