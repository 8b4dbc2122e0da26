//! The files that a job on a member's host reads: found there, or copied from the operator.
//!
//! Invariant: a file that the host has is used where it is. etcd's keys are never copied.

use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_model::{ClusterSpec, RefusalId, Sha256};
use etcdha_planner::member_files::{ca_in, pair_in};
use etcdha_steps::CopySecret;
use zeroize::Zeroizing;

use crate::Refusal;
use crate::hosts::etcd_access::CLIENT_KINDS;

/// The directory on the host for copied files.
pub(super) const COPIES: &str = "/etc/etcdha/snapshot";

/// The names of the copies there: the store's CA, its credentials, and a unit's variables.
pub(super) const COPIED_NAMES: [&str; 3] = ["s3-ca.crt", "s3-credentials", "environment"];

/// How the name of an archive of carried files begins. The start of its digest follows.
pub(super) const CARRIED_PREFIX: &str = "cluster-files-";

/// Why a schedule can't be planned.
#[derive(Debug, thiserror::Error)]
pub enum ScheduleError {
    /// A file can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// `schedule-file-missing`.
    #[error("{0}")]
    Refused(Refusal),
    /// A setting can't be written into a unit or a manifest.
    #[error("{0}")]
    Invalid(String),
}

/// Finds the files of one host's job, and collects what has to be copied.
pub(super) struct HostFiles<'a> {
    node: &'a Node,
    /// True if the host will get its certificates before the job is installed.
    pub(super) is_joining: bool,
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
    pub(super) fn new(node: &'a Node) -> Self {
        Self {
            node,
            is_joining: false,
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
        ca: Option<PathBuf>,
        pair: Option<(PathBuf, PathBuf)>,
    ) -> Result<[PathBuf; 3], ScheduleError> {
        let directory = &spec.pki.host_dir;
        let is_named = ca.is_some() || pair.is_some();
        let ca = ca.unwrap_or_else(|| ca_in(directory, spec));
        let member = spec
            .member(&self.node.name)
            .or(spec.members.first())
            .into_iter();
        let own = member.flat_map(|it| CLIENT_KINDS.map(|kind| pair_in(directory, spec, it, kind)));
        let pairs = pair.map_or_else(
            || own.map(|it| (it.cert, it.key)).collect(),
            |pair| vec![pair],
        );
        let mut missing = None;
        for (cert, key) in pairs {
            let paths = [ca.clone(), cert, key];
            match self.first_missing(&paths)? {
                Some(path) if !self.is_joining => missing = missing.or(Some(path)),
                _ => return Ok(paths),
            }
        }
        if let Some(paths) = self.of_apiserver()?.filter(|_| !is_named)
            && self.first_missing(&paths)?.is_none()
        {
            return Ok(paths);
        }
        let what = format!(
            "{} has no {}, so its job could not connect to etcd",
            self.node.name,
            missing.unwrap_or(ca).display()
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
        let from = std::path::absolute(named).unwrap_or_else(|_| named.to_owned());
        if stat::at(self.node.path(&from))?.is_some() {
            return Ok(from);
        }
        let path = Path::new(COPIES).join(name);
        let Some(contents) = files::read_optional(&from)?.map(Zeroizing::new) else {
            if self.may_use_copy && stat::exists(self.node.path(&path))? {
                return Ok(path);
            }
            let (host, from) = (&self.node.name, from.display());
            let what = format!("neither {host} nor this machine has {from}");
            return Err(refused(what, fix));
        };
        self.digest.update(&*contents);
        if self.node.read(&path)?.map(Zeroizing::new) != Some(contents) {
            let path = path.clone();
            self.copies.push(CopySecret { from, path });
        }
        Ok(path)
    }

    /// Fails if the credentials in a file of variables are written for a shell. systemd would skip
    /// those lines, and the job would only say that it has none.
    pub(super) fn ensure_no_export(&self, named: &Path) -> Result<(), ScheduleError> {
        let contents = match self.node.read(named)? {
            Some(contents) => Some(contents),
            None => files::read_optional(named)?,
        };
        let contents = Zeroizing::new(contents.unwrap_or_default());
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

    /// Returns the files with which the host's apiserver connects to etcd, if it has one.
    fn of_apiserver(&self) -> Result<Option<[PathBuf; 3]>, FileError> {
        let manifest = self
            .node
            .read(Path::new(&Component::Apiserver.manifest()))?;
        let pod = manifest.and_then(|it| ComponentPod::parse(Component::Apiserver, &it).ok());
        Ok(pod.and_then(|pod| {
            let file = |flag: &str| pod.flag(flag).map(PathBuf::from);
            Some([
                file("etcd-cafile")?,
                file("etcd-certfile")?,
                file("etcd-keyfile")?,
            ])
        }))
    }

    fn first_missing(&self, paths: &[PathBuf]) -> Result<Option<PathBuf>, FileError> {
        for path in paths {
            if stat::at(self.node.path(path))?.is_none() {
                return Ok(Some(path.clone()));
            }
        }
        Ok(None)
    }
}

/// Returns the archives of carried files that a host has.
pub(super) fn carried_on(node: &Node) -> Result<Vec<PathBuf>, FileError> {
    let names = files::list(node.path(COPIES))?.into_iter();
    let names = names.filter(|name| name.starts_with(CARRIED_PREFIX) && name.ends_with(".tar"));
    Ok(names.map(|name| Path::new(COPIES).join(name)).collect())
}

pub(super) fn refused(what: String, fix: &str) -> ScheduleError {
    ScheduleError::Refused(Refusal::new(RefusalId::ScheduleFileMissing, what, fix))
}
