//! Work on a running cluster that takes one member at a time out of service.
//!
//! `observe.rs` collects the facts that all of it needs, and `turns.rs` hands them to `Rolling`.

pub mod alarm;
pub mod compact;
pub mod defrag;
pub(crate) mod edit;
mod observe;
pub mod release;
pub mod restart;
#[cfg(test)]
pub(crate) mod tests;
mod turns;

use std::path::PathBuf;

use etcdha_model::NodeName;
use etcdha_plan::{Action, Receipt};
pub(crate) use observe::{Member, member_host};
pub use observe::{Observed, observe};

use crate::Cluster;

/// The options that all rolling changes have.
#[derive(Clone, Debug)]
pub struct RollingRequest {
    /// The cluster file.
    pub spec: Cluster,
    /// Go on although writes or the API pause, or another node is about to fail.
    pub allow_quorum_risk: bool,
    /// Timeout for a member or an apiserver to serve again, in seconds.
    pub wait_seconds: u64,
    /// The operator's own kubeconfig.
    pub kubeconfig: Option<PathBuf>,
    /// The run that is continued.
    pub interrupted: Option<Box<Receipt>>,
}

impl RollingRequest {
    /// The start of advice that names another change, which an unfinished run would block.
    pub(crate) fn abandon_first(&self) -> &'static str {
        crate::rolling::abandon_first(self.interrupted.is_some())
    }

    /// The advice for finishing a change of the CA without a member that is lost.
    pub(crate) fn continue_without(&self, name: &NodeName) -> String {
        format!(
            "{}etcdha member remove {name}, take it out of the cluster file, and run this again",
            self.abandon_first()
        )
    }
}

/// True if a run has got as far as the turn of some member.
pub fn has_begun_turns(receipt: &Receipt) -> bool {
    let mut steps = receipt.plan.steps.windows(2).zip(&receipt.steps);
    steps.any(|(pair, record)| {
        record.state.has_begun() && matches!(pair[1].action, Action::WaitRestarted(_))
    })
}
