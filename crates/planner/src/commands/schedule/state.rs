//! Says what a host has of the schedule that it is to get.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcdha_inventory::node_setup::{BackupJobs, HostProgram, JobHost};
use etcdha_manifest::snapshot_job::is_ours;
use etcdha_steps::Action;

use super::host_files::{ScheduleError, is_carried, job_host};
use super::install::{
    FOLLOWER, InstallRequest, JobFile, POD, SERVICE, ScheduleHost, TIMER, rendered,
};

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

/// Renders the files of each request, and adds the state of its host.
///
/// # Errors
/// A path can't be represented in the files, or a host was not collected.
pub fn with_state(
    requests: Vec<InstallRequest>,
    jobs: &BackupJobs,
) -> Result<Vec<ScheduleHost>, ScheduleError> {
    let complete = |request: InstallRequest| {
        let texts =
            rendered(&request).map_err(|error| ScheduleError::Invalid(error.to_string()))?;
        let observed = state_of(&request, job_host(jobs, &request.name)?);
        Ok((request, texts, observed))
    };
    requests.into_iter().map(complete).collect()
}

fn state_of(request: &InstallRequest, host: &JobHost) -> Observed {
    let services = &host.services;
    let is_in_place = request.directory == Path::new(request.file.default_directory());
    let files = services
        .files
        .iter()
        .filter(|(path, _)| !path.starts_with(super::COPIES));
    let mut observed = Observed {
        files: files
            .map(|(path, file)| (path.clone(), file.bytes.clone()))
            .collect(),
        ..Observed::default()
    };
    match request.file {
        JobFile::Systemd if is_in_place => {
            observed.program = services
                .program
                .as_ref()
                .map(|(_, program)| program.clone());
            observed.can_run = host.is_controllable;
            observed.timer_is_on = services.unit(TIMER).is_on();
            observed.service_failed = services.unit(SERVICE).has_failed;
        }
        JobFile::StaticPod if is_in_place && host.shows_processes => {
            observed.can_run = true;
            observed.listeners.clone_from(&host.listeners);
        }
        JobFile::Systemd | JobFile::CronJob | JobFile::StaticPod => {}
    }
    let follower = request.directory.join(FOLLOWER);
    let has_own_follower = services
        .contents(&follower)
        .is_some_and(|unit| is_ours(&String::from_utf8_lossy(unit)));
    if request.file == JobFile::Systemd && has_own_follower {
        observed.has_follower = observed.can_run;
        observed.follower_is_on = observed.can_run && services.unit(FOLLOWER).is_on();
        if request.follower.is_none() {
            observed.outdated.extend(services.removal(&follower));
        }
    }
    if is_in_place && request.file != JobFile::CronJob {
        observed.outdated.extend(unused_archives(request, host));
    }
    observed
}

/// A host may have both a pod and a timer, and the other one may need its archive.
fn unused_archives(request: &InstallRequest, host: &JobHost) -> Vec<Action> {
    let other = match request.file {
        JobFile::Systemd => Path::new(JobFile::StaticPod.default_directory()).join(POD),
        _ => Path::new(JobFile::Systemd.default_directory()).join(SERVICE),
    };
    let other = String::from_utf8_lossy(host.services.contents(&other).unwrap_or_default());
    let is_used = |path: &PathBuf| {
        request.carried.as_ref() == Some(path) || other.contains(&*path.to_string_lossy())
    };
    let files = host.services.files.iter();
    let unused = files.filter(|(path, _)| is_carried(path) && !is_used(path));
    unused.map(|(path, file)| file.removal(path)).collect()
}
