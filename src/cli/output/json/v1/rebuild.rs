//! The results of a `restore` that has rebuilt a cluster, or has put files back.

use serde::Serialize;

/// The result of `restore` on bare hosts.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct RebuildResult {
    /// `applied`, or `unchanged` if an earlier run has done it all.
    pub result: &'static str,
    /// The snapshot that was named. It is absent if etcd has kept its own data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<String>,
    /// The moment of a continuous backup that segments have added to the snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moment: Option<super::ChosenMoment>,
    /// No revision from this one on was used before the rebuild.
    pub first_revision: i64,
    /// The number of nodes that have renewed their Leases.
    pub reporting_nodes: usize,
    /// The nodes that have not.
    pub silent_nodes: Vec<String>,
    /// Everything that is still wrong.
    pub problems: Vec<String>,
    /// The path of the receipt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub receipt: Option<String>,
}

/// The result of `restore` on masters that had lost only files.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FileRestoreResult {
    /// `applied`, or `unchanged` if nothing was lost.
    pub result: &'static str,
    /// The masters that have got files, or whose programs were restarted.
    pub masters: Vec<String>,
    /// The hosts of an external etcd that have got files, or whose members were started.
    pub members: Vec<String>,
    /// Everything that is still wrong.
    pub problems: Vec<String>,
    /// The path of the receipt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub receipt: Option<String>,
}
