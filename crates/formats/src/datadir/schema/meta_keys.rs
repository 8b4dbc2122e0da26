//! The keys of the `meta` bucket, and the raft configuration stored there.

use serde::{Deserialize, Serialize};

/// A key of the bucket `meta`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetaKey {
    /// The raft index applied last, 8 bytes big-endian.
    ConsistentIndex,
    /// The last scheduled compaction, as a revision key; absent before the first one.
    ScheduledCompactRev,
    /// The last finished compaction; absent before the first one.
    FinishedCompactRev,
    /// The raft term of the index, 8 bytes big-endian; from 3.5.
    Term,
    /// A [`ConfState`] as JSON; from 3.5.
    ConfState,
    /// The version of the storage, such as `3.6.0`; from 3.6.
    StorageVersion,
}

impl MetaKey {
    /// The key in the file.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ConsistentIndex => "consistent_index",
            Self::ScheduledCompactRev => "scheduledCompactRev",
            Self::FinishedCompactRev => "finishedCompactRev",
            Self::Term => "term",
            Self::ConfState => "confState",
            Self::StorageVersion => "storageVersion",
        }
    }

    /// The key in the file, as bytes.
    pub fn as_bytes(self) -> &'static [u8] {
        self.as_str().as_bytes()
    }
}

/// The raft configuration (`raftpb.ConfState`) as etcd stores it. Ids are exact 64-bit numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfState {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub voters: Vec<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub learners: Vec<u64>,
    /// The outgoing voters during a joint configuration change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub voters_outgoing: Vec<u64>,
    /// Voters that become learners when the change is done.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub learners_next: Vec<u64>,
    /// True if raft leaves the joint configuration automatically.
    #[serde(default)]
    pub auto_leave: bool,
}
