//! Swaps a member's old data for the new by renaming, so nothing is copied or lost.
//!
//! Invariant: `member` in the data directory is the complete old data, the complete new data, or
//! absent. Nothing is renamed over anything, and data that a client may have written to is never
//! deleted.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::{ClusterId, MemberId, PeerUrl};
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{OwnerIds, Reversibility};

/// Where a member's old data goes, and its new data comes from. Paths are those on the node, links
/// followed; the three paths of each directory are on one file system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DataSwap {
    /// The member that is restored.
    pub member_id: MemberId,
    /// The new cluster.
    pub cluster_id: ClusterId,
    /// The data directory.
    pub data_dir: SwapPaths,
    /// The separate WAL directory, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wal_dir: Option<SwapPaths>,
    /// The owner of directories that have to be created; `None` for the user that etcdha runs as.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<OwnerIds>,
    /// True if the data directory did not exist before the first run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_new: bool,
    /// The member's peer URL, whose port is closed once it has stopped.
    pub peer_url: PeerUrl,
    /// True if the operator stops and starts it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_service: bool,
}

/// A directory, with the directories for its new and its old contents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SwapPaths {
    /// The directory that etcd uses.
    pub place: PathBuf,
    /// Where the new contents are built.
    pub new: PathBuf,
    /// Where the old contents are kept.
    pub before: PathBuf,
}

impl DataSwap {
    /// The WAL directory that etcd uses.
    pub fn log_dir(&self) -> PathBuf {
        match &self.wal_dir {
            Some(wal) => wal.place.clone(),
            None => self.data_dir.place.join("member/wal"),
        }
    }
}

impl fmt::Display for DataSwap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "swap data, old to {}", self.data_dir.before.display())
    }
}

impl Description for DataSwap {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
