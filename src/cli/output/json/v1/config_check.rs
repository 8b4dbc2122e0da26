//! `etcdha lint`.

use serde::Serialize;

/// What is wrong with a cluster file.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ConfigCheck {
    /// The file.
    pub file: String,
    /// The cluster's name, if the file is valid.
    pub cluster: Option<String>,
    /// Errors and warnings, in the order of the file.
    pub findings: Vec<ConfigFinding>,
}

/// One error or warning.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ConfigFinding {
    /// `error` or `warning`.
    pub severity: &'static str,
    /// The field, such as `members[2].address`.
    pub path: String,
    /// Line, counted from 1.
    pub line: Option<usize>,
    /// Column in characters, counted from 1.
    pub column: Option<usize>,
    /// What is wrong.
    pub message: String,
    /// What was expected.
    pub expected: Option<String>,
    /// What to do.
    pub fix: Option<String>,
}
