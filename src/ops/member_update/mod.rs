//! `member update`: a member gets another address, and keeps its data.
//!
//! The certificate comes first, because members check the caller's address; then the member listens at both, the others try the new
//! address, and only then the member list has it. Apiservers, kubeadm and the cluster file follow.
//! Old addresses go when the cluster file has them no more, and nobody uses them.

mod declare;
mod kubeadm_node;
mod observe;
mod plan;
#[cfg(test)]
pub(super) mod tests;

pub use declare::{declare, moved};
pub use observe::{Looked, Observed, Restart, observe};
pub use plan::plan;

use std::path::PathBuf;

use zeroize::Zeroizing;

use crate::model::{ClusterSpec, NodeName};
use crate::plan::WriteFile;

/// What the operator wishes.
#[derive(Clone, Debug)]
pub struct MemberUpdateRequest {
    /// The cluster file as it will be.
    pub spec: ClusterSpec,
    /// The member's node.
    pub name: NodeName,
    /// Longest wait for the member to serve again, in seconds.
    pub wait_seconds: u64,
    /// The cluster file's new text, where it does not have the address yet.
    pub declaration: Option<WriteFile>,
    /// Restart it although writes could stop meanwhile.
    pub allow_quorum_risk: bool,
    /// The operator's kubeconfig.
    pub kubeconfig: Option<PathBuf>,
    /// Where receipts of earlier runs are.
    pub receipts: PathBuf,
    /// Opens the CA's key.
    pub passphrase: Option<Zeroizing<String>>,
    /// Where earlier runs kept copies of manifests, on each host.
    pub backup_dir: PathBuf,
}
