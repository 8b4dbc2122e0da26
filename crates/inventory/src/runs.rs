//! What the receipts, and the cluster's own record, say about earlier runs of etcdha.

use etcdha_model::request::WorkflowRequest;
use etcdha_model::{ClusterId, Fix, MemberId, NodeName, advice};
use etcdha_steps::MemberRecord;
use serde::{Deserialize, Serialize};

use crate::applied::FileComparison;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Runs {
    pub unfinished: Option<UnfinishedRun>,
    pub removals: PendingRemovals,
    /// How the cluster file relates to those that were applied.
    #[serde(default)]
    pub applied: FileComparison,
}

/// A run that was interrupted, has failed half way, or is still under way.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UnfinishedRun {
    /// A sentence that names the command and says how far it got.
    pub description: String,
    /// True if it still holds a lock.
    pub is_running: bool,
    /// True unless it has stopped a member or a pod on purpose.
    #[serde(default)]
    pub allows_repairs: bool,
    /// True if `doctor --fix` has started it.
    #[serde(default)]
    pub is_by_doctor: bool,
    /// The nodes on which it has steps.
    #[serde(default)]
    pub nodes: Vec<String>,
}

impl UnfinishedRun {
    /// What the operator can do about it.
    pub fn advice() -> [Fix; 3] {
        [
            advice!("finish it: {}", WorkflowRequest::Resume),
            advice!("or undo it as far as possible: {}", WorkflowRequest::Undo),
            advice!("or leave things as they are: {}", WorkflowRequest::Abandon),
        ]
    }
}

/// Removals that were started and not finished.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PendingRemovals {
    /// Members that an unfinished run is about to remove.
    pub leaving: Vec<MemberId>,
    /// Hosts that may still have the files of a removed or left-out member.
    pub uncleaned: Vec<NodeName>,
    /// Such hosts that are no longer in the cluster file, as a receipt knows them.
    pub undeclared: Vec<MemberRecord>,
    /// The host whose member the latest run has promoted as a replacement.
    pub replaced: Option<NodeName>,
    /// Nodes that `member replace --with` has replaced with another one.
    pub superseded: Vec<NodeName>,
    /// Nodes whose members a command of the operator has removed, and that have not joined again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub on_purpose: Vec<NodeName>,
    /// The cluster that the latest restore created.
    pub restored: Option<ClusterId>,
}
