//! `member update`: a member gets another address, and keeps its data.
//!
//! The certificate is reissued first, because peers check the caller's address. Then the member
//! listens on both addresses, the others test the new one, and only then is the member list
//! updated. Apiservers, kubeadm and the cluster file follow. An old address is dropped once it is
//! no longer in the cluster file and nothing uses it.
//!
//! If the old address is gone already, [`address_gone`] takes over.

pub mod address_gone;
mod certificates;
mod declare;
mod kubeadm_node;
mod observe;
mod plan;
#[cfg(test)]
pub(crate) mod tests;

use std::path::PathBuf;

pub use declare::{declare, moved};
use etcdha_model::NodeName;
use etcdha_plan::WriteFile;
#[cfg(test)]
pub(crate) use observe::MovedFiles;
pub(crate) use observe::Observed;
pub use observe::observe;
pub use plan::plan;
use zeroize::Zeroizing;

use crate::Cluster;

/// The parameters of `member update`.
#[derive(Clone, Debug)]
pub struct MemberUpdateRequest {
    /// The cluster file as it will be.
    pub spec: Cluster,
    /// The member's node.
    pub name: NodeName,
    /// Timeout for the member to serve again, in seconds.
    pub wait_seconds: u64,
    /// The edit of the cluster file, if that does not have the address yet.
    pub declaration: Option<WriteFile>,
    /// Restart the member even if writes could stop during the restart.
    pub allow_quorum_risk: bool,
    /// The lint rules whose errors on a running member are accepted.
    pub ignore_lint: Vec<String>,
    /// The operator's kubeconfig.
    pub kubeconfig: Option<PathBuf>,
    /// The directory with the receipts of earlier runs.
    pub receipts: PathBuf,
    /// The passphrase of the CA's key.
    pub passphrase: Option<Zeroizing<String>>,
    /// The backup directory on each host, with the manifests that earlier runs replaced.
    pub backup_dir: PathBuf,
}

/// The command name in plans and receipts.
pub const COMMAND: &str = "member update";
