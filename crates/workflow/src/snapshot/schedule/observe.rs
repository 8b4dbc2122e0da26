//! Collects the state of a schedule on a host. Read-only.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::node::check::listeners;
use etcdha_host::systemd;

use super::install::{InstallRequest, JobFile, SERVICE, TIMER};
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
pub fn observe(request: &InstallRequest) -> Result<Observed, FileError> {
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
    Ok(observed)
}
