//! The verdict of `snapshot list`, `verify` and `drill` on the loss of all hosts.

use serde::Serialize;

/// Whether a backup would bring back a cluster that has lost all its hosts.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct TotalLoss {
    /// True if no problem was found.
    pub survives: bool,
    /// Why it would not be enough.
    pub problems: Vec<String>,
    /// What could not be checked.
    pub unchecked: Vec<String>,
}
