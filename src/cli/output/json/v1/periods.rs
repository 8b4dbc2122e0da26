//! What a continuous backup can restore.

use serde::Serialize;

/// A time in which every revision can be restored.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct RestorablePeriod {
    /// Its first moment.
    pub start: BackupMoment,
    /// Its last moment.
    pub end: BackupMoment,
    /// How many segments it has, from all followers.
    pub segments: u64,
    /// Their size in bytes.
    pub size_bytes: u64,
}

/// A time in which only the moments of snapshots can be restored.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct BackupGap {
    /// The end of the period before it.
    pub after: BackupMoment,
    /// The start of the next period, or the end of segments that continue no snapshot.
    pub until: BackupMoment,
}

/// A moment of a cluster's history.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct BackupMoment {
    /// The cluster's revision.
    pub revision: i64,
    /// When that revision was saved.
    pub time: String,
}

/// The moment of a continuous backup that was built from a snapshot and segments.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ChosenMoment {
    /// The cluster's revision.
    pub revision: i64,
    /// When that revision was saved.
    pub time: String,
    /// The revision up to which it matches a HashKV of the cluster; null if none was recorded.
    pub proven_revision: Option<i64>,
}
