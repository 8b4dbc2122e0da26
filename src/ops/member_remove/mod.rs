//! `member remove`: a member leaves a living cluster, whether or not its host is there.
//!
//! What is looked at is in `observe.rs`, what refuses it in `preflight.rs`, the order of steps in `plan.rs`.
//!
//! The apiservers that use the member come first, then leadership, then the member list, and only then the host: whatever ends
//! the run, nobody asks a member that has gone, and nothing votes that has been stopped.

mod observe;
mod plan;
mod preflight;
#[cfg(test)]
pub(super) mod tests;

pub use observe::{Host, Looked, Observed, ObservedHost, observe};
pub use plan::plan;
pub use preflight::{REFUSALS, name_of};

use std::path::PathBuf;

use crate::model::ClusterSpec;

/// What the operator wishes.
#[derive(Clone, Debug)]
pub struct MemberRemoveRequest {
    /// The cluster file.
    pub spec: ClusterSpec,
    /// The member: its node's name, its own, or its id in hex.
    pub who: String,
    /// True where its host joins again next, and so stays in the cluster file.
    pub rejoins: bool,
    /// Leave the apiservers as they are.
    pub keep_apiservers: bool,
    /// Accept that the next failure would end all writes.
    pub allow_quorum_risk: bool,
    /// Longest wait for the member's end, and for each apiserver, in seconds.
    pub wait_seconds: u64,
    /// The operator's kubeconfig.
    pub kubeconfig: Option<PathBuf>,
    /// Where receipts of earlier runs are.
    pub receipts: PathBuf,
    /// Where earlier runs kept copies of manifests, on each host.
    pub backup_dir: PathBuf,
}
