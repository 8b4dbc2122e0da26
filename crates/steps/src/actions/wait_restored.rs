//! Waits until all members of a restored cluster serve.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::{ClientUrl, ClusterId, MemberId, NodeName};
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::{counted, duration};
use crate::Reversibility;

/// The cluster as it must be once its members have started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoredCluster {
    pub cluster_id: ClusterId,
    /// Its members: node, id, client URL.
    pub members: Vec<RestoredMember>,
    /// The snapshot's SHA-256, in hex.
    pub snapshot_sha256: String,
    /// The revision it begins with.
    pub first_revision: i64,
    /// The HashKV at that revision.
    pub hash_kv: u32,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

/// A member of the restored cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoredMember {
    /// The node it is on.
    pub on: NodeName,
    pub id: MemberId,
    pub client_url: ClientUrl,
    /// Its manifest, if it is a static pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest: Option<PathBuf>,
    /// Where its old data is kept.
    pub before: PathBuf,
}

/// The cluster to wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitRestored {
    #[serde(flatten)]
    pub cluster: RestoredCluster,
    /// The members that served when the plan was made, for which a rollback waits. Older receipts
    /// don't say.
    #[serde(default, rename = "servedBefore")]
    pub served_before: Option<Vec<NodeName>>,
}

impl fmt::Display for WaitRestored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = counted(self.cluster.members.len(), "member");
        let longest = duration(self.cluster.deadline_seconds);
        write!(
            f,
            "wait until {count} of the new cluster serve (≤ {longest})"
        )
    }
}

impl Description for WaitRestored {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
