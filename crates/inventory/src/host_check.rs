//! The results of the rules that `node check` applies to the hosts.

use etcdha_model::NodeName;
use etcdha_model::host::{Finding, SyncLatency};
use serde::{Deserialize, Serialize};

/// A host that was checked.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CheckedNode {
    pub name: NodeName,
    /// How many milliseconds its clock is ahead of this machine's.
    pub clock_ahead: i64,
    /// The write latency of its disk, if it is to hold etcd's data.
    pub disk: Option<SyncLatency>,
}

/// What was checked and found.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeCheckReport {
    /// The hosts.
    pub nodes: Vec<CheckedNode>,
    /// Hosts of which only the files are available, so that most checks can't run.
    pub not_checked: Vec<NodeName>,
    /// What is wrong, by node.
    pub findings: Vec<Finding>,
}
