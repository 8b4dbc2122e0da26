//! The facts that a cluster restore is planned from.

mod backup;
mod member;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

pub use backup::{BackupDetails, SnapshotOrigin};
use etcdha_formats::snapshot::history::KubeSystem;
use etcdha_formats::snapshot::{HashKv, ValueGroup};
use etcdha_manifest::encryption_config::EncryptionConfig;
use etcdha_model::etcd::Rejection;
use etcdha_model::{ClientUrl, ClusterId, EtcdVersion, MemberId, NodeName, Revision};
use etcdha_steps::key_rotation::MovedFiles;
use etcdha_steps::{ApiserverTarget, OwnerIds, RestoreMark};
pub use member::{Digest, MemberTarget, ObservedDir, ObservedSnapshot, Occupancy};

use crate::apiserver_manifest::FoundManifest;
use crate::supervisor::MemberSupervisor;

/// A snapshot, and the hosts and members whose data it is to replace.
#[derive(Clone, Debug)]
pub struct Restoring {
    pub snapshot: InspectedSnapshot,
    pub origin: SnapshotOrigin,
    /// How its values are encrypted; empty if that matters to no apiserver.
    pub stored_values: BTreeSet<ValueGroup>,
    /// The members of the new cluster, in the file's order.
    pub members: Vec<ObservedMember>,
    /// The apiservers of nodes that are not lost.
    pub apiservers: Vec<ObservedApiserver>,
    /// The kubelets of nodes that are not lost. It is empty for data without Kubernetes.
    pub kubelets: Vec<ObservedKubelet>,
    /// The Nodes that the cluster has now, and that neither the snapshot nor the cluster file has.
    pub later_nodes: Vec<String>,
    /// Members that respond, including left-out ones.
    pub running: Vec<RunningMember>,
    /// Members that respond with an error, including left-out ones.
    pub unreadable: Vec<UnreadableMember>,
    /// The user that etcd takes etcdha for, if its authentication is on.
    pub user: Option<String>,
    /// Left-out nodes whose apiserver port is still open.
    pub stray_apiservers: Vec<NodeName>,
    /// True if an apiserver shows that kubeadm's ConfigMap lacks etcd's state `existing`.
    pub kubeadm_lacks_state: bool,
    /// A master whose files show that a CA of Kubernetes was rotated, and where it has its CAs.
    pub rotated_master: Option<(NodeName, MovedFiles)>,
    /// True if an apiserver shows that a ConfigMap has a CA which that rotation has replaced.
    pub has_retired_ca: bool,
    /// Members of the cluster that the cluster file does not name.
    pub undeclared: Vec<UndeclaredMember>,
}

impl Restoring {
    /// Returns the keys of the v2 API that a restore to this cluster would drop.
    pub fn dropped_v2_keys(&self, restored: ClusterId) -> Vec<String> {
        let data = self
            .members
            .iter()
            .filter_map(|member| member.data.as_ref());
        let replaced = data.filter(|data| data.identity.is_none_or(|(_, id)| id != restored));
        let keys: BTreeSet<_> = replaced.flat_map(|data| &data.v2_keys).collect();
        keys.into_iter().cloned().collect()
    }
}

/// A snapshot that was read completely.
#[derive(Clone, Debug)]
pub struct InspectedSnapshot {
    /// What it holds, or what is wrong with it.
    pub contents: Result<ObservedSnapshot, String>,
    /// The HashKV that the restored members will report; `None` if the snapshot can't be read or
    /// the bump is too large.
    pub expected_hash: Option<HashKv>,
    /// Its users, if authentication is switched on in it.
    pub users: Option<BTreeSet<String>>,
}

/// The host of a member of the new cluster.
#[derive(Clone, Debug)]
pub struct ObservedMember {
    pub name: NodeName,
    /// The root directory of its host, as messages name it.
    pub root: PathBuf,
    /// What runs etcd there; `None` if the host's root directory is missing.
    pub supervisor: Option<MemberSupervisor>,
    /// The URL at which it will serve clients.
    pub client_url: ClientUrl,
    /// Its data, if the data directory is known.
    pub data: Option<ObservedData>,
    /// The owner of the new files; an error names the unknown user or group.
    pub owner: Result<OwnerIds, String>,
    /// The user who writes the files there.
    pub writer: OwnerIds,
    /// The marker that an earlier restore left there.
    pub mark: Option<RestoreMark>,
}

/// The current state of a member's data.
#[derive(Clone, Debug)]
pub struct ObservedData {
    /// The data directory.
    pub data_dir: ObservedDir,
    /// The separate WAL directory.
    pub wal_dir: Option<ObservedDir>,
    /// True if the data directory is a mount point; old and new data then stay inside it.
    pub is_mount: bool,
    /// True if the separate WAL directory is a mount point.
    pub is_wal_mount: bool,
    /// True if there is old data.
    pub has_member: bool,
    /// The member ID and cluster ID in the log.
    pub identity: Option<(MemberId, ClusterId)>,
    /// True if that log has the IDs but no entries.
    pub is_log_blank: bool,
    /// Term and index of the last client write in that log.
    pub last_write: Option<(u64, u64)>,
    /// True if that log could be read.
    pub is_log_readable: bool,
    /// The top-level keys of the v2 API in this data, as far as it could be read.
    pub v2_keys: Vec<String>,
    /// Directories in which earlier restores have kept data.
    pub old_dirs: Vec<PathBuf>,
    /// Directories in which earlier runs have staged new data.
    pub staged_dirs: Vec<PathBuf>,
}

/// A node that runs an apiserver, or ran one.
#[derive(Clone, Debug)]
pub struct ObservedApiserver {
    /// The node.
    pub name: NodeName,
    /// The root directory of its host, as messages name it.
    pub root: PathBuf,
    pub manifest: FoundManifest,
    /// True if the manifest was set aside.
    pub is_set_aside: bool,
    /// Its encryption configuration.
    pub encryption: FoundEncryption,
    pub retired_keys: RetiredKeys,
    /// The digests of its CAs and of its key for service accounts, by their names.
    pub signers: BTreeMap<String, String>,
    /// How to connect to it; `None` if there is no CA to verify it with.
    pub target: Option<ApiserverTarget>,
    /// Whether it is ready, or why not.
    pub ready: Result<(), String>,
}

/// A member that responds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunningMember {
    /// Its name in the cluster file.
    pub name: NodeName,
    /// The cluster it belongs to.
    pub cluster_id: ClusterId,
    /// The revision it has reached.
    pub revision: Revision,
    /// The release that it runs.
    pub release: Option<EtcdVersion>,
    /// True if it has a quorum.
    pub has_quorum: bool,
    /// True if it is the leader.
    pub is_leader: bool,
    /// The namespace that identifies its data, if the snapshot has one too.
    pub kube_system: Option<KubeSystem>,
}

/// A member that runs, but answers with an error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadableMember {
    /// Its name in the cluster file.
    pub name: NodeName,
    /// Why it does not serve this client. `None` if it serves nobody: without a quorum, for
    /// example, it can't check a password.
    pub rejection: Option<Rejection>,
    /// What it has answered.
    pub error: String,
}

/// The kubelet of a master or a worker of the cluster file.
#[derive(Clone, Debug)]
pub struct ObservedKubelet {
    pub name: NodeName,
    /// The name of its Node, which may be another one.
    pub node: String,
    pub registration: Registration,
    /// True if the running cluster has its Node. That is asked only if the snapshot lacks it.
    pub has_node_now: bool,
}

/// Whether the snapshot has a kubelet's Node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Registration {
    InSnapshot,
    /// It has not. These are the ID and the start time of each process of the kubelet.
    Missing(Vec<(u32, u64)>),
    /// It has none of that name, and the host can't be examined or has no systemd that could restart it.
    Unknown,
}

/// A member that the cluster file does not name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndeclaredMember {
    /// Its name, or its ID if it has never started.
    pub name: String,
    /// The source that lists it, such as `the snapshot`.
    pub known_by: String,
    /// The URL at which it accepts connections, if any.
    pub answers_at: Option<String>,
}

/// What was found of an apiserver's encryption configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum FoundEncryption {
    /// Its manifest names none.
    #[default]
    None,
    /// The file on the host, and the names in it.
    Config(PathBuf, EncryptionConfig),
    /// The file is not on the host, so the apiserver can't start.
    Missing(PathBuf),
    /// Why it can't be examined.
    Unknown(String),
}

impl FoundEncryption {
    /// The flag of an apiserver that names its encryption configuration.
    pub const FLAG: &str = "encryption-provider-config";
}

/// What a master has of the encryption keys that rotations have replaced.
#[derive(Clone, Debug, Default)]
pub struct RetiredKeys {
    /// The earlier configurations that lie beside the present one.
    pub files: Vec<(PathBuf, EncryptionConfig)>,
    /// True if a restore has added such keys to the present one, and has yet to take them out.
    pub are_in_use: bool,
}
