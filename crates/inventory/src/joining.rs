//! The hosts that are to join the cluster, and what a join depends on. These facts depend on the
//! request, and are never saved.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use etcdha_manifest::EtcdService;
use etcdha_model::etcd::{ClusterError, Consistency};
use etcdha_model::host::{Account, DataDirState};
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{ClusterSpec, EtcdVersion, FileText, MemberId, NodeName};
use etcdha_pki::{CertificateKind, Name, TemplateSet};
use etcdha_steps::{RemoveFile, WriteFile};

use crate::{PairState, PeerCa};

/// What has to be known before members are added.
#[derive(Clone, Debug)]
pub struct Joining {
    pub ca_key: Option<CaKeyCopies>,
    /// Whether the members hold the same data.
    pub consistency: Result<Consistency, ConsistencyError>,
    /// Seconds by which the clock of each member and new host is ahead of ours, where it could be
    /// read. The resolution is one second.
    pub clocks: Vec<(String, i64)>,
    /// The subject of the CA that signs, or why none can.
    pub ca: Result<String, String>,
    /// The node whose copy of the CA signs, if the configured one is unavailable.
    pub ca_fallback_node: Option<NodeName>,
    pub peer_ca: Option<PeerCa>,
    pub templates: TemplateSet,
    pub hosts: Vec<JoiningHost>,
    /// The connections from the hosts on which programs can be run.
    pub links: Vec<Link>,
}

/// Why the members are not known to hold the same data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsistencyError {
    /// Their data differs.
    Differ(String),
    /// They could not be compared, which says nothing about the data.
    NotCompared(String),
}

impl From<ClusterError> for ConsistencyError {
    fn from(error: ClusterError) -> Self {
        match error {
            ClusterError::Inconsistent { .. } => Self::Differ(error.to_string()),
            _ => Self::NotCompared(error.to_string()),
        }
    }
}

/// A host that is to join.
#[derive(Clone, Debug)]
pub struct JoiningHost {
    pub name: NodeName,
    /// What its data directory holds.
    pub data_dir: DataDirState,
    /// The path of that directory, with links resolved.
    pub resolved_data_dir: PathBuf,
    /// The existing manifest or unit at the path of ours.
    pub manifest: Option<String>,
    /// Facts for a member under systemd; `None` for a static pod.
    pub service: Option<JoiningService>,
    /// True if it is to run a static pod, and systemd says that no kubelet runs.
    pub is_kubelet_down: bool,
    /// The highest attempt number among this member's manifests that earlier runs removed, or 0 if
    /// there are none.
    pub earlier_attempts: u32,
    /// Other files in the manifest directory that hold an etcd pod.
    pub other_etcd_manifests: Vec<String>,
    /// The state of the ports that the member will use.
    pub ports: Vec<(u16, PortState)>,
    /// Free bytes where the data directory will be.
    pub free_bytes: u64,
    /// The certificates found, by kind.
    pub certificates: Vec<(CertificateKind, PairState)>,
    /// The subjects that its certificates keep if they are reissued.
    pub subjects: Vec<(CertificateKind, Name)>,
    /// The steps that remove what it has from before a renewal or a rotation of the cluster's CA. The
    /// other fields count on them.
    pub outdated_files: Vec<RemoveFile>,
    /// The CA's certificate on the host.
    pub ca_file: CaFileState,
    /// The step that gives it the CA for peers, if there is one and it lacks that.
    pub peer_ca_file: Option<WriteFile>,
    /// The files that all members share, and that its etcd might not be able to read yet.
    pub shared_files: Vec<SharedFile>,
}

/// A file that the running members' flags name, such as a revocation list.
#[derive(Clone, Debug)]
pub struct SharedFile {
    pub path: PathBuf,
    /// The member from which it is copied, or `None` if the host has it.
    pub from: Option<NodeName>,
}

impl JoiningHost {
    /// Another installer's service, if the member gets one.
    pub fn inherited(&self) -> Option<&Inherited> {
        self.service.as_ref()?.inherited.as_ref()
    }

    pub fn separate_log(&self) -> Option<&SeparateLog> {
        self.inherited()?.separate_log.as_ref()
    }

    /// Where the member will keep its data.
    pub fn data_path<'a>(&'a self, spec: &'a ClusterSpec) -> &'a Path {
        self.inherited()
            .map_or(spec.data_dir(&self.name), |inherited| &inherited.data_dir)
    }
}

/// Where the key of an external etcd's CA is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaKeyCopies {
    /// The member whose key signs.
    pub source: NodeName,
    /// Its path, which is the same on each host.
    pub path: PathBuf,
    /// The hosts that were seen to have it.
    pub holders: Vec<NodeName>,
    /// True if it lies beside the members' certificates, and not in a place of the operator's.
    pub may_be_copied: bool,
}

impl CaKeyCopies {
    /// Returns the step that gives a host a copy, if it lacks one and may get it.
    pub fn copy_to(&self, name: &NodeName) -> Option<etcdha_steps::Action> {
        let is_due = self.may_be_copied && *name != self.source && !self.holders.contains(name);
        is_due.then(|| {
            etcdha_steps::Action::CopyFromMaster(etcdha_steps::CopyFromMaster {
                from: self.source.clone(),
                paths: vec![self.path.clone()],
                directories: Vec::new(),
            })
        })
    }
}

/// Facts about the host of a member under systemd.
#[derive(Clone, Debug, PartialEq)]
pub struct JoiningService {
    /// The existing environment file at the path of ours.
    pub environment: Option<FileText>,
    /// Whether etcd is installed.
    pub binary_exists: bool,
    /// The release of the program that is to be started, if that can be asked.
    pub release: Option<EtcdVersion>,
    /// Whether etcdha starts and stops the service itself.
    pub is_managed: bool,
    /// The account that runs it.
    pub account: Option<Account>,
    /// The steps that supply the program and the account. The other fields count on them.
    pub preparations: Vec<etcdha_steps::Action>,
    /// Another installer's service, which takes the place of ours.
    pub inherited: Option<Inherited>,
}

/// The result of a TCP connection attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PortState {
    /// Refused: the host is up, and nothing listens.
    Free,
    /// Something accepts connections.
    InUse,
    /// The connection was neither accepted nor refused.
    Unreachable(String),
}

/// The CA's certificate on a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CaFileState {
    /// There is none.
    Missing,
    /// It holds the CA that the cluster trusts.
    Trusted,
    /// It holds a different CA, or no certificate.
    Foreign,
}

/// The service that a joining member's settings are written into.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inherited {
    /// The service, not yet with the member's identity.
    pub etcd: EtcdService,
    /// Those of its files that the host has, as they are now.
    pub present: Vec<ServiceFile>,
    /// Where the member will keep its data.
    pub data_dir: PathBuf,
    /// The host's service is already set up as this member, by an earlier run or membership.
    pub is_own: bool,
    /// The host runs this service as something else, as a package does once it is installed.
    pub runs_other: bool,
    pub separate_log: Option<SeparateLog>,
}

/// The directory that `--wal-dir` names, on the host that is to join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeparateLog {
    pub path: PathBuf,
    /// etcd creates the log beside its directory and renames it, so it needs the parent.
    pub has_parent: bool,
    /// The member whose log is there already.
    pub owner: Option<MemberId>,
}

/// A connection that a join adds, as it was tried from the host `from`.
#[derive(Clone, Debug)]
pub struct Link {
    pub from: NodeName,
    pub to: NodeName,
    /// Why no connection can be made.
    pub failure: Option<String>,
    /// The source address, if the certificate of `from` lacks it.
    pub uncertified: Option<IpAddr>,
    /// False if that certificate is yet to be issued.
    pub has_certificate: bool,
}
