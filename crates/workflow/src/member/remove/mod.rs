//! `member remove`: removes a member from a running cluster, whether or not its host is reachable.
//!
//! `observe.rs` collects the facts, `preflight.rs` has the refusals, `plan.rs` orders the steps.
//!
//! The apiservers that use the member are repointed first. Then leadership moves, the member is
//! removed, and only then is it stopped on its host. So wherever a run ends, no apiserver uses a
//! removed member and no stopped member has a vote. The exception is a host that runs a second
//! cluster, which is stopped first: it has no vote, and every write that it accepts is lost.

mod observe;
mod plan;
mod preflight;
#[cfg(test)]
pub(crate) mod tests;

use std::path::PathBuf;

use crate::Cluster;

pub use observe::{Host, RemoveObservation, observe};
#[cfg(test)]
pub(crate) use observe::{Observed, ObservedHost};
pub use plan::plan;
#[cfg(test)]
pub(crate) use preflight::REFUSALS;
pub use preflight::name_of;

/// The parameters of `member remove`.
#[derive(Clone, Debug)]
pub struct MemberRemoveRequest {
    /// The cluster file.
    pub spec: Cluster,
    /// The member: its node's name, its etcd name, or its ID in hex.
    pub who: String,
    /// Whether its host is about to rejoin, and so stays in the cluster file.
    pub rejoins: bool,
    /// Leave the apiservers as they are.
    pub keep_apiservers: bool,
    /// Accept that the next failure would end all writes.
    pub allow_quorum_risk: bool,
    /// Timeout for the member to stop, and for each apiserver, in seconds.
    pub wait_seconds: u64,
    /// The operator's kubeconfig.
    pub kubeconfig: Option<PathBuf>,
    /// The directory with the receipts of earlier runs.
    pub receipts: PathBuf,
    /// The backup directory on each host, with the manifests that earlier runs replaced.
    pub backup_dir: PathBuf,
}
