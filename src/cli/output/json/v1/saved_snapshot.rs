//! Documents about snapshots.

use etcdha_formats::snapshot::SnapshotRecord;
use serde::Serialize;

/// The result of `snapshot save --dry-run`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SnapshotSavePlan {
    /// Where the snapshot would go.
    pub path: String,
    /// Where copies would go.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<String>,
    /// A description of the compression and encryption.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub packing: Option<String>,
    /// The endpoints to try, best first.
    pub ask: Vec<String>,
    /// Warnings.
    pub warnings: Vec<String>,
}

/// The result of `snapshot save`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SnapshotSaved {
    /// The snapshot.
    pub path: String,
    /// Copies of it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<String>,
    /// Destinations for which the copy failed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<PlaceReason>,
    /// Its record, which is also stored next to it.
    #[cfg_attr(test, schemars(with = "serde_json::Value"))]
    pub record: SnapshotRecord,
    /// The duration of the transfer, in seconds.
    pub transfer_seconds: f64,
    /// True if every member that was compared, and at least one, has the snapshot's HashKV.
    pub proven: bool,
    /// For `recover`: whether it is certain to contain every acknowledged write.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub complete: Option<bool>,
    /// Members with a different HashKV.
    pub different: Vec<String>,
    /// Members that could not be compared.
    pub not_compared: Vec<MemberReason>,
    /// Members that were asked and failed.
    pub failed: Vec<MemberReason>,
}

/// A member and the reason why it is listed.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct MemberReason {
    /// Its name.
    pub member: String,
    /// Why.
    pub reason: String,
}

/// A destination and the reason why it is listed.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct PlaceReason {
    /// The destination.
    pub place: String,
    /// Why.
    pub reason: String,
}

/// The snapshots of a directory, oldest first.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SnapshotList {
    /// The snapshots.
    pub snapshots: Vec<SnapshotItem>,
    /// The periods that a continuous backup can restore, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub periods: Vec<super::RestorablePeriod>,
    /// The gaps between them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<super::BackupGap>,
    /// The verdict on the newest one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total_loss: Option<super::TotalLoss>,
}

/// A stored snapshot.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SnapshotItem {
    /// The file.
    pub path: String,
    /// When it was taken; without a record: when the file was last written.
    pub taken_at: String,
    /// Its size in bytes.
    pub size_bytes: u64,
    /// `proven`, `unproven`, `unrecorded` or `damaged`.
    pub state: String,
    /// What is damaged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// How it relates to the newest snapshot: `same-history`, `before-restore`,
    /// `before-empty-start`, `other-cluster` or `unknown`.
    pub history: &'static str,
    /// The record beside it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<serde_json::Value>"))]
    pub record: Option<SnapshotRecord>,
}

/// The result of `snapshot prune`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SnapshotPruning {
    /// Every snapshot of the directory, oldest first.
    pub snapshots: Vec<PrunedSnapshot>,
}

/// The result for one snapshot.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct PrunedSnapshot {
    /// The snapshot.
    #[serde(flatten)]
    pub snapshot: SnapshotItem,
    /// True if it was removed.
    pub removed: bool,
    /// Which rules keep it.
    pub reasons: Vec<String>,
}

/// The result of `snapshot keygen`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct BackupKey {
    /// The file with the secret key.
    pub path: String,
    /// The public key, for `--recipient`.
    pub recipient: String,
    /// False if the file had the key already.
    pub created: bool,
}

/// The result of `snapshot extract`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SnapshotExtraction {
    /// The stored snapshot.
    pub snapshot: String,
    /// The directory that was created.
    pub directory: String,
    /// The number of files beside the snapshot.
    pub files: usize,
}
