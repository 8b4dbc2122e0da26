//! A member restored from a snapshot.

use serde::Serialize;

/// A member whose data directory was built from a snapshot.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SnapshotRestore {
    /// `restored`, or `unchanged` if an earlier run has done it.
    pub result: &'static str,
    /// The snapshot file.
    pub snapshot: String,
    /// SHA-256 of its image.
    pub sha256: Option<String>,
    /// Its hash, as etcdutl's `snapshot status` prints it.
    pub hash: u32,
    /// Name of the member.
    pub member: String,
    /// Its id, hex.
    pub member_id: String,
    /// The new cluster's id, hex.
    pub cluster_id: String,
    /// The token from which the ids were derived.
    pub cluster_token: String,
    /// The data directory on the host.
    pub data_dir: String,
    /// The separate WAL directory on the host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wal_dir: Option<String>,
    /// The revision that the snapshot's server had reached.
    pub snapshot_revision: i64,
    /// The revision at which the restored member starts.
    pub revision: i64,
    /// The HashKV that the member will report; absent if it was restored before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hash_kv: Option<u32>,
    /// Members of the old cluster, by name.
    pub dropped_members: Vec<String>,
    /// Alarms of the old cluster, each as kind and member id.
    pub dropped_alarms: Vec<String>,
    /// Bytes in use in the snapshot.
    pub size_bytes: u64,
}

/// A cluster restored from a snapshot.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SnapshotClusterRestore<'a> {
    /// `restored`, or `unchanged` if there was nothing to do.
    pub result: &'static str,
    /// The cluster's name.
    pub cluster: &'a str,
    /// Its id now, hex.
    pub cluster_id: String,
    /// The snapshot file.
    pub snapshot: String,
    /// SHA-256 of its image.
    pub sha256: &'a str,
    /// The revision that the restored cluster began with.
    pub revision: i64,
    /// The HashKV at that revision, the same on all members.
    pub hash_kv: u32,
    /// For `recover`: whether it is certain to contain every acknowledged write.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub complete: Option<bool>,
    /// The moment of a continuous backup that segments have added to the snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moment: Option<super::ChosenMoment>,
    /// The members.
    pub members: Vec<RestoredClusterMember>,
    /// Nodes whose apiservers were brought back, in order.
    pub apiservers: Vec<String>,
    /// How many nodes of the cluster file have renewed their Leases since.
    pub reporting_nodes: usize,
    /// The nodes that have not.
    pub silent_nodes: Vec<String>,
    /// When the members' data was verified.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proven_at: Option<String>,
    /// From the first step to the last, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_seconds: Option<f64>,
    /// From the first stop until the cluster served again, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub down_seconds: Option<f64>,
    /// Where old data is kept.
    pub old_data: Vec<OldData>,
    /// The receipt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub receipt: Option<&'a str>,
}

/// A member of the restored cluster.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct RestoredClusterMember {
    /// Its name.
    pub name: String,
    /// Its id, hex.
    pub id: String,
}

/// Data that was set aside on a node.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct OldData {
    /// The node.
    pub node: String,
    /// The directory on it.
    pub path: String,
}
