//! What hosts that still have their data can supply, when some of them have lost files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use etcdha_formats::snapshot::StoredCluster;
use etcdha_formats::snapshot::saved_files::SavedHost;
use etcdha_model::host::Account;
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{ClusterId, MemberId, NodeName};
use etcdha_pki::inspect::CertificateFacts;

use crate::EtcdSetup;
use crate::remains::FoundData;

#[derive(Clone, Debug, Default)]
pub struct Repairing {
    pub masters: BTreeMap<NodeName, MasterFiles>,
    /// The members of an external etcd that have a database.
    pub members: BTreeMap<NodeName, MemberWithData>,
    /// The CAs of etcd that each host trusts. They are read only for an external etcd with a backup.
    pub etcd_cas: BTreeMap<NodeName, Vec<CertificateFacts>>,
    /// The certificate and the key of the CA that signs for etcd, as the cluster file names them.
    pub named_ca: [CaFile; 2],
    /// The same files, or the copies on another host that are used in their place.
    pub ca_in_use: [CaFile; 2],
}

/// The certificate or the key of etcd's CA.
#[derive(Clone, Debug, Default)]
pub struct CaFile {
    /// Its path as the cluster file would have it.
    pub shown: PathBuf,
    /// Its node and its path there. It is `None` for a file on the operator's machine.
    pub on_node: Option<(NodeName, PathBuf)>,
    pub has_content: bool,
}

/// What a master still has.
#[derive(Clone, Debug, Default)]
pub struct MasterFiles {
    /// The files that a backup of it would have.
    pub listed: SavedHost,
    /// The contents of those that describe the host, such as its manifests. No key is among them.
    pub descriptions: BTreeMap<PathBuf, Vec<u8>>,
    /// The purpose and the digest of each CA that it trusts, even if it has lost that CA's files.
    pub trusted_signers: Vec<(String, String)>,
    pub kubelet_certificate: Option<CertificateFacts>,
}

/// A member of an external etcd that has a database.
#[derive(Clone, Debug)]
pub struct MemberWithData {
    pub start: Result<StartFiles, NoStartFiles>,
    /// The data directories on its disks. They are searched for only if it has lost its start files.
    pub found: Vec<FoundData>,
    /// The member and the cluster that its log belongs to.
    pub owner: Option<(MemberId, ClusterId)>,
    pub stored: Option<StoredCluster>,
    pub process: Option<MemberProcess>,
    /// The user of its service.
    pub account: Option<Account>,
    /// The revocation lists that it has, and that are not damaged.
    pub whole_lists: BTreeSet<PathBuf>,
}

/// What would start a member if its lost manifest, or the lost files of its service, were made from
/// those of another member or of the backup.
#[derive(Clone, Debug)]
pub struct StartFiles {
    pub setup: EtcdSetup,
    /// The files to write, in that order.
    pub lost: Vec<ServiceFile>,
    pub uses_backup: bool,
}

/// Why a member's start files can't be made.
#[derive(Clone, Debug)]
pub enum NoStartFiles {
    /// Neither another member nor the backup has files of this kind.
    NoModel,
    /// The copy would not start this member, for this reason.
    Unusable(String),
}

#[derive(Clone, Debug, Default)]
pub struct MemberProcess {
    pub pid: u32,
    /// When it started, in clock ticks since the host's boot.
    pub started: u64,
    /// The value of `--data-dir` that it was started with.
    pub data_dir: Option<String>,
    /// The directories and files that it still sees, although they were deleted on the host.
    pub deleted_mounts: Vec<PathBuf>,
}
