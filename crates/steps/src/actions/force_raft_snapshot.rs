//! Makes members take a raft snapshot, so that they replay no older entry at their next start.
//!
//! 3.4 and 3.5 log requests of the v2 API by themselves, on which 3.6 and 3.7 panic. etcd has no
//! call for a raft snapshot, but takes one every `--snapshot-count` entries.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::{EtcdVersion, NodeName};
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ForceRaftSnapshot {
    /// Each node with its directory `member/snap`.
    pub members: Vec<(NodeName, PathBuf)>,
    /// The highest `--snapshot-count` among them.
    pub snapshot_count: u64,
    /// The release that has to start from the snapshot. Receipts of earlier versions lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<EtcdVersion>,
}

impl fmt::Display for ForceRaftSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("force a raft snapshot, check for v2 data")
    }
}

impl Description for ForceRaftSnapshot {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
