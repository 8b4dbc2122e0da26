//! `snapshot restore`: builds the data directory of one member of a new cluster from a snapshot.
//!
//! Members are restored one by one, possibly on hosts that can't reach each other, and their
//! results must agree. So everything that they share is derived from the request and the file. The
//! generated token contains the snapshot's hash and the first revision: members restored from
//! different files, or with different bumps, belong to different clusters and reject each other.

mod observe;
mod plan;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

use etcdha_host::node::Node;
use etcdha_model::EtcdVersion;
use etcdha_plan::InitialPeer;
pub(crate) use observe::{Digest, ObservedDir, ObservedSnapshot, Occupancy};
pub use observe::{ObserveError, Observed, observe};
pub(crate) use observe::{observe_dir, owner, self_ids, snapshot};
pub(crate) use plan::RestoredIds;
pub(crate) use plan::{check_free_space, downgrade_note};
pub use plan::{ids, is_done, plan, restore_step};

/// The parameters of `snapshot restore`.
#[derive(Clone, Debug)]
pub struct RestoreRequest {
    /// The snapshot's name, as the operator gave it.
    pub snapshot: PathBuf,
    /// The decoded file, if it had to be downloaded or decoded and so is not the one at that path.
    pub opened: Option<Arc<File>>,
    /// The node that the member runs on.
    pub node: Node,
    /// Name of the member.
    pub member: String,
    /// All members of the new cluster, this one included.
    pub members: Vec<InitialPeer>,
    /// The cluster token; if `None`, it is derived from the snapshot.
    pub token: Option<String>,
    /// The data directory on the node.
    pub data_dir: PathBuf,
    /// The separate WAL directory, if there is one.
    pub wal_dir: Option<PathBuf>,
    /// The amount by which to bump the revision.
    pub bump: Option<u64>,
    /// Whether to accept a snapshot with a missing or wrong digest.
    pub skip_hash_check: bool,
    /// The release of etcd that will run on it, if known.
    pub version: Option<EtcdVersion>,
    /// Whether to accept a snapshot of a newer release.
    pub allow_newer: bool,
    /// The owner of the restored files.
    pub owner: RequestedOwner,
}

/// The requested owner of the restored files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestedOwner {
    /// The current owner of the directory or, if that does not exist, of its nearest parent.
    AsFound,
    /// A user and a group, by default the user's primary group.
    Named {
        /// Name or number.
        user: String,
        /// Name or number.
        group: Option<String>,
    },
}
