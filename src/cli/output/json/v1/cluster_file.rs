//! `etcdha init`.

use serde::Serialize;

/// The cluster file that was written, or would be.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ClusterFile {
    /// Its path.
    pub file: String,
    /// False for a dry run.
    pub written: bool,
    /// Manifests that were read, as paths on the host.
    pub manifests: Vec<String>,
    /// How many certificates were read.
    pub certificates: usize,
    /// What could not be imported unchanged.
    pub notes: Vec<String>,
    /// Validation warnings.
    pub warnings: Vec<String>,
    /// The file with the secret key of the declared backups, if `init` has declared them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_key: Option<String>,
    /// The text.
    pub content: String,
}
