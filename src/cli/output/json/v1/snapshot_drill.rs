//! `etcdha snapshot drill`.

use serde::Serialize;

/// What a drill would do.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SnapshotDrillPlan {
    /// The file.
    pub snapshot: String,
    /// When it was taken.
    pub taken_at: String,
    /// The revision that the store is at.
    pub revision: i64,
    /// Bytes of its image.
    pub size_bytes: u64,
    /// The etcd that would boot.
    pub etcd: String,
    /// Its release.
    pub etcd_version: String,
    /// Where the scratch directory would be made.
    pub scratch: String,
    /// Bytes that it would take at most.
    pub needed_bytes: u64,
    /// Bytes that are free there.
    pub free_bytes: u64,
    /// Keys that would be spot-checked.
    pub spot_keys: Vec<String>,
    /// What the operator should know.
    pub warnings: Vec<String>,
}

/// What a drill found.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SnapshotDrill {
    /// True if the backup works.
    pub proven: bool,
    /// The file.
    pub snapshot: String,
    /// When it was taken.
    pub taken_at: String,
    /// The moment that segments have added to it. The following fields describe that moment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moment: Option<super::ChosenMoment>,
    /// SHA-256 of its image, hex.
    pub sha256: String,
    /// Bytes of its image.
    pub size_bytes: u64,
    /// The revision that the store is at.
    pub revision: i64,
    /// Live user keys.
    pub keys: u64,
    /// Its HashKV.
    pub hash_kv: u32,
    /// The etcd that booted.
    pub etcd: String,
    /// Its release.
    pub etcd_version: String,
    /// Time from the file to a serving etcd: the sum of the next three.
    pub recovery_seconds: f64,
    /// Time to read and check the file.
    pub read_seconds: f64,
    /// Time to build the data directory.
    pub restore_seconds: f64,
    /// Time until etcd served a linearizable read.
    pub boot_seconds: f64,
    /// Time to compare.
    pub compare_seconds: f64,
    /// The keys of Kubernetes' encryption at rest that its values need, such as `aescbc:v1:key1`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub encryption_keys: Vec<String>,
    /// What was compared.
    pub checks: Vec<DrillCheck>,
    /// The keys that were spot-checked.
    pub spot_keys: Vec<DrillSpotKey>,
    /// Whether it is enough to rebuild the cluster.
    pub total_loss: super::TotalLoss,
    /// What the operator should know.
    pub warnings: Vec<String>,
}

/// One comparison of the file with the server.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct DrillCheck {
    /// What was compared.
    pub what: &'static str,
    /// The value in the file.
    pub snapshot: String,
    /// The value on the server.
    pub server: String,
    /// True if both are the same.
    pub equal: bool,
}

/// A key that was spot-checked. Never includes its value.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct DrillSpotKey {
    /// The key.
    pub key: String,
    /// Which aspect of it was compared.
    pub compared: &'static str,
    /// What was found.
    pub found: String,
    /// True if the check passed.
    pub right: bool,
}
