//! The files that a job on a member's host reads: found there, or copied from the operator.
//!
//! Invariant: a file that the host has is used where it is. etcd's keys are never copied.

use std::path::{Path, PathBuf};

use etcdha_inventory::node_setup::{BackupJobs, JobHost};
use etcdha_model::{ClusterSpec, NodeName, Refusal, RefusalId, Sha256};
use etcdha_steps::CopySecret;

use super::job::JobAccess;
use crate::guards::known::not_collected;
use crate::member_files::{CLIENT_KINDS, ca_in, pair_in};

/// The directory on the host for copied files.
pub const COPIES: &str = "/etc/etcdha/snapshot";

/// The names of the copies there: the store's CA, its credentials, and a unit's variables.
pub const COPIED_NAMES: [&str; 3] = ["s3-ca.crt", "s3-credentials", "environment"];

/// How the name of an archive of carried files begins. The start of its digest follows.
const CARRIED_PREFIX: &str = "cluster-files-";

/// Why a schedule can't be planned.
#[derive(Debug, thiserror::Error)]
pub enum ScheduleError {
    /// `schedule-file-missing`.
    #[error("{0}")]
    Refused(Refusal),
    /// A setting can't be written into a unit or a manifest.
    #[error("{0}")]
    Invalid(String),
}

pub(super) fn refused(what: String, fix: &str) -> ScheduleError {
    ScheduleError::Refused(Refusal::new(RefusalId::ScheduleFileMissing, what, fix))
}

/// Returns the path of the archive whose sources have this digest.
pub fn carried_path(digest: &str) -> PathBuf {
    Path::new(COPIES).join(format!("{CARRIED_PREFIX}{digest:.16}.tar"))
}

/// Returns true for the path of such an archive.
pub fn is_carried(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    path.parent() == Some(Path::new(COPIES))
        && name.starts_with(CARRIED_PREFIX)
        && name.ends_with(".tar")
}

pub(super) fn job_host<'a>(
    jobs: &'a BackupJobs,
    name: &NodeName,
) -> Result<&'a JobHost, ScheduleError> {
    let found = jobs.hosts.iter().find(|host| host.name == *name);
    found.ok_or_else(|| {
        ScheduleError::Refused(not_collected(format_args!("the backup job of {name}")))
    })
}

/// Returns the CA with each pair by which a job may connect to etcd, the preferred one first.
pub(super) fn tls_candidates(
    spec: &ClusterSpec,
    name: &NodeName,
    etcd: &JobAccess,
) -> Vec<[PathBuf; 3]> {
    let directory = &spec.pki.host_dir;
    let ca = etcd
        .cacert
        .clone()
        .unwrap_or_else(|| ca_in(directory, spec));
    if let (Some(cert), Some(key)) = (&etcd.cert, &etcd.key) {
        return vec![[ca, cert.clone(), key.clone()]];
    }
    let member = spec.member(name).or(spec.members.first()).into_iter();
    let pairs =
        member.flat_map(|member| CLIENT_KINDS.map(|kind| pair_in(directory, spec, member, kind)));
    pairs
        .map(|pair| [ca.clone(), pair.cert, pair.key])
        .collect()
}

/// Returns the path under which the collector records a file that the operator has named.
pub(super) fn absolute(named: &Path) -> PathBuf {
    std::path::absolute(named).unwrap_or_else(|_| named.to_owned())
}

/// Finds the files of one host's job, and collects what has to be copied.
pub(super) struct HostFiles<'a> {
    jobs: &'a BackupJobs,
    host: &'a JobHost,
    /// True to use the copy that the host has if the operator lacks the original. Otherwise only
    /// those who have the store's credentials could run `apply`.
    pub(super) may_use_copy: bool,
    /// The copies that are missing or outdated.
    pub(super) copies: Vec<CopySecret>,
    /// Digest of the contents of all files that come from the operator.
    pub(super) digest: Sha256,
}

impl<'a> HostFiles<'a> {
    /// Starts with nothing to copy.
    pub(super) fn new(jobs: &'a BackupJobs, host: &'a JobHost) -> Self {
        Self {
            jobs,
            host,
            may_use_copy: false,
            copies: Vec::new(),
            digest: Sha256::default(),
        }
    }

    /// Returns the CA, certificate and key with which the job connects to etcd: those that are
    /// named, or else the member's own, or else the apiserver's.
    ///
    /// # Errors
    /// The host lacks one of them.
    pub(super) fn etcd_tls(
        &self,
        spec: &ClusterSpec,
        etcd: &JobAccess,
    ) -> Result<[PathBuf; 3], ScheduleError> {
        let mut candidates = tls_candidates(spec, &self.host.name, etcd);
        let is_named = etcd.cacert.is_some() || (etcd.cert.is_some() && etcd.key.is_some());
        if !is_named {
            candidates.extend(self.host.apiserver_tls.clone());
        }
        let exists = |path: &PathBuf| self.host.existing.contains(path);
        if let Some(paths) = candidates.iter().find(|paths| paths.iter().all(exists)) {
            return Ok(paths.clone());
        }
        let missing = candidates.iter().flatten().find(|path| !exists(path));
        let what = format!(
            "{} has no {}, so its job could not connect to etcd",
            self.host.name,
            missing.unwrap_or(&spec.pki.host_dir).display()
        );
        let fix = "name only hosts that run a member: --node NODE; or name the files that the \
                   hosts have: --cacert FILE --cert FILE --key FILE";
        Err(refused(what, fix))
    }

    /// Returns where the job finds a file that the operator named. If only the operator has it,
    /// it is copied to the host as `name`.
    ///
    /// # Errors
    /// Neither has it; `fix` says what to do then.
    pub(super) fn provide(
        &mut self,
        named: &Path,
        name: &str,
        fix: &str,
    ) -> Result<PathBuf, ScheduleError> {
        let from = absolute(named);
        if self.host.existing.contains(&from) {
            return Ok(from);
        }
        let path = Path::new(COPIES).join(name);
        let copy = self.host.services.contents(&path);
        let Some(original) = self.jobs.operator_files.get(&from) else {
            if self.may_use_copy && copy.is_some() {
                return Ok(path);
            }
            let what = format!(
                "neither {} nor this machine has {}",
                self.host.name,
                from.display()
            );
            return Err(refused(what, fix));
        };
        self.digest.update(&original.bytes);
        if copy != Some(&original.bytes) {
            self.copies.push(CopySecret {
                from,
                path: path.clone(),
            });
        }
        Ok(path)
    }

    /// Fails if the credentials in a file of variables are written for a shell. systemd would skip
    /// those lines, and the job would only say that it has none.
    pub(super) fn ensure_no_export(&self, named: &Path) -> Result<(), ScheduleError> {
        let file = self
            .host
            .services
            .files
            .get(named)
            .or(self.jobs.operator_files.get(named));
        let contents = file.map(|file| file.bytes.as_slice()).unwrap_or_default();
        let mut lines = contents.split(|byte| *byte == b'\n');
        match lines.position(|line| line.trim_ascii_start().starts_with(b"export AWS_SECRET_")) {
            Some(index) => Err(ScheduleError::Invalid(format!(
                "line {} of {} begins with export, which systemd does not accept; write NAME=VALUE",
                index + 1,
                named.display()
            ))),
            None => Ok(()),
        }
    }
}
