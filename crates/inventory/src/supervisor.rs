//! The static pod or the unit of a member, for a command that stops and starts it.

use std::path::PathBuf;

use etcdha_manifest::EtcdService;
use etcdha_manifest::bootstrap::joining_service;
use etcdha_model::{ClusterId, EtcdVersion, MemberId};
use etcdha_steps::WriteFile;

use crate::joining_edit;

/// How a member is run.
#[derive(Clone, Debug)]
pub enum MemberSupervisor {
    /// As a static pod.
    Pod(FoundEtcd),
    /// By systemd.
    Service {
        /// The unit's name.
        unit: String,
        /// True if etcdha starts and stops it itself.
        is_managed: bool,
        /// The parsed unit; `None` if the host has no such unit.
        found: Option<Box<EtcdUnit>>,
    },
}

impl MemberSupervisor {
    /// The release that will be started, if known from the image tag or the unit's binary.
    pub fn release(&self) -> Option<EtcdVersion> {
        match self {
            Self::Pod(FoundEtcd::One(pod)) => pod.release.clone(),
            Self::Pod(_) => None,
            Self::Service { found, .. } => found.as_ref()?.release.clone(),
        }
    }

    /// The value that its files give `--quota-backend-bytes`.
    pub fn quota(&self) -> Option<&str> {
        match self {
            Self::Pod(FoundEtcd::One(pod)) => pod.quota.as_deref(),
            Self::Pod(_) => None,
            Self::Service { found, .. } => found.as_ref()?.quota.as_deref(),
        }
    }

    /// The peer URLs that its files name.
    pub fn peer_urls(&self) -> &[String] {
        match self {
            Self::Pod(FoundEtcd::One(pod)) => &pod.peer_urls,
            Self::Pod(_) => &[],
            Self::Service { found, .. } => found.as_ref().map_or(&[], |unit| &unit.peer_urls),
        }
    }
}

/// What was found of etcd's static pod.
#[derive(Clone, Debug)]
pub enum FoundEtcd {
    /// No pod that runs etcd, nor one that was set aside.
    None,
    /// Exactly one.
    One(Box<EtcdPod>),
    /// The kubelet would run them all.
    Several(Vec<PathBuf>),
    /// A file that can't be read as a pod.
    Unreadable(PathBuf, String),
}

/// The manifest of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EtcdPod {
    /// Where it is, or was before it was set aside.
    pub path: PathBuf,
    /// Its permission bits.
    pub mode: u32,
    pub text: String,
    /// True if it was set aside.
    pub is_set_aside: bool,
    /// `--name`.
    pub name: Option<String>,
    /// `--initial-advertise-peer-urls`.
    pub peer_urls: Vec<String>,
    /// `--advertise-client-urls`.
    pub client_urls: Vec<String>,
    /// `--cert-file`, on the host.
    pub cert_file: Option<PathBuf>,
    /// The release that the image's tag names.
    pub release: Option<EtcdVersion>,
    /// The data directory on the host; `None` if it is not mounted from the host.
    pub data_dir: Option<PathBuf>,
    /// The separate WAL directory on the host.
    pub wal_dir: Option<PathBuf>,
    /// `--quota-backend-bytes`.
    pub quota: Option<String>,
    /// Flags that name a file which is not there, as `--flag=path`.
    pub missing: Vec<String>,
}

/// A member's systemd unit. Settings that its files don't determine are left empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EtcdUnit {
    /// The unit file.
    pub path: PathBuf,
    /// `--initial-advertise-peer-urls`.
    pub peer_urls: Vec<String>,
    /// `--advertise-client-urls`.
    pub client_urls: Vec<String>,
    /// `--cert-file`.
    pub cert_file: Option<PathBuf>,
    /// `--data-dir`.
    pub data_dir: Option<PathBuf>,
    /// `--wal-dir`.
    pub wal_dir: Option<PathBuf>,
    /// `User=`.
    pub user: Option<String>,
    /// The release of its program.
    pub release: Option<EtcdVersion>,
    /// `--quota-backend-bytes`.
    pub quota: Option<String>,
    /// Settings that name a file which is not there.
    pub missing: Vec<String>,
    /// Its whole configuration.
    pub etcd: EtcdService,
}

impl EtcdUnit {
    /// Returns the edit that stops it from bootstrapping a cluster.
    ///
    /// # Errors
    /// The reason for which there is none.
    pub fn joining_edit(&self) -> Result<WriteFile, String> {
        let (file, new) = joining_service(&self.etcd)?;
        Ok(joining_edit(file, &new))
    }
}

/// A member's files.
#[derive(Clone, Debug)]
pub struct MemberFiles {
    /// Its static pod.
    pub pod: Option<Box<EtcdPod>>,
    /// Its unit, and whether etcdha may stop that.
    pub unit: Option<(String, bool)>,
    /// Its data directory, with links resolved.
    pub data_dir: PathBuf,
    /// Its separate WAL directory, if it has one.
    pub wal_dir: Option<PathBuf>,
    /// The member and the cluster that the data belongs to.
    pub data_identity: Option<(MemberId, ClusterId)>,
}

impl MemberFiles {
    /// The directory of its write-ahead log.
    pub fn log_dir(&self) -> PathBuf {
        let own = self.wal_dir.clone();
        own.unwrap_or_else(|| self.data_dir.join("member/wal"))
    }
}
