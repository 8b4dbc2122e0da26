//! The mark that decides whether a cluster restore can still be rolled back.
//!
//! Invariant: this depends on what is on the hosts, never on what an earlier step left in memory.
//! Nothing is rolled back once a node has the mark of a verified restore.

use std::path::PathBuf;

use etcdha_model::ClusterId;
use serde::{Deserialize, Serialize};

/// Written to every node once the members' data has been verified. From then on the old data is not
/// put back, and the snapshot is not restored a second time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreMark {
    /// The new cluster.
    pub cluster_id: ClusterId,
    /// The snapshot's SHA-256, in hex.
    pub snapshot_sha256: String,
    /// The revision it began with.
    pub first_revision: i64,
    /// The HashKV at that revision.
    pub hash_kv: u32,
    /// When that was verified.
    pub proven_at: jiff::Timestamp,
    /// Where this node's old data is kept.
    pub old_data: PathBuf,
}

/// Subdirectory of the backup directory for manifests that were set aside.
pub const SET_ASIDE: &str = "set-aside";

/// File name of a [`RestoreMark`] in the backup directory.
pub const MARK: &str = "restored.json";
