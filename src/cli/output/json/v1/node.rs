//! `etcdha node`.

use serde::Serialize;

/// Hosts from which etcdha was removed.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(in crate::cli) struct NodeCleaning {
    pub(in crate::cli) hosts: Vec<CleanedHost>,
}

/// A host.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(in crate::cli) struct CleanedHost {
    pub(in crate::cli) name: String,
    /// How many programs were removed.
    pub(in crate::cli) removed: usize,
}

/// Hosts that were checked.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(in crate::cli) struct NodeCheck {
    /// True without any finding.
    pub(in crate::cli) healthy: bool,
    pub(in crate::cli) errors: usize,
    pub(in crate::cli) warnings: usize,
    pub(in crate::cli) nodes: Vec<CheckedNode>,
    /// Hosts that were skipped because only their files are accessible from here.
    pub(in crate::cli) not_checked: Vec<String>,
    pub(in crate::cli) findings: Vec<NodeFinding>,
}

/// A host.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(in crate::cli) struct CheckedNode {
    pub(in crate::cli) name: String,
    /// Relative to the clock of the machine where etcdha runs.
    pub(in crate::cli) clock_ahead_milliseconds: i64,
    /// How long a small write takes to reach the disk; null on hosts that won't run etcd.
    pub(in crate::cli) disk_p50_milliseconds: Option<f64>,
    pub(in crate::cli) disk_p99_milliseconds: Option<f64>,
}

/// Something that is wrong with a host.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(in crate::cli) struct NodeFinding {
    /// `N001` and so on.
    pub(in crate::cli) rule: &'static str,
    pub(in crate::cli) name: &'static str,
    /// `error` or `warning`.
    pub(in crate::cli) severity: &'static str,
    pub(in crate::cli) node: String,
    pub(in crate::cli) message: String,
    pub(in crate::cli) fix: String,
}
