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

use etcdha_plan::{Plan, VotersAfter};
#[cfg(test)]
pub(crate) use observe::ObservedHost;
pub(crate) use observe::{Host, Observed, observe};
pub(crate) use plan::plan;
use preflight::name_of;

/// The command's name in plans.
pub const COMMAND: &str = "member remove";

/// What a removal does, for its report.
#[derive(Clone, Debug)]
pub struct RemoveSummary {
    /// The member.
    pub name: String,
    /// True if its node should then be removed from the cluster file.
    pub is_surplus: bool,
    /// The voting members afterwards.
    pub after: VotersAfter,
    /// Why its host is left unchanged.
    pub host_skipped: Option<String>,
}

impl RemoveSummary {
    pub(crate) fn of(request: &MemberRemoveRequest, observed: &Observed, plan: &Plan) -> Self {
        let quorum = observed.view.quorum_status();
        let after = plan.steps.last().and_then(|step| step.voters);
        Self {
            name: name_of(request, observed),
            is_surplus: observed.node.is_some() && !request.rejoins,
            after: after.unwrap_or(VotersAfter {
                voters: quorum.voters,
                tolerates: quorum.fault_tolerance().unwrap_or(0),
            }),
            host_skipped: match &observed.host {
                Host::Unreachable(why) => Some(why.clone()),
                Host::Unknown | Host::Found(_) => None,
            },
        }
    }
}

impl MemberRemoveRequest {
    /// The same options for another member.
    #[must_use]
    pub fn for_member(&self, who: &impl ToString) -> Self {
        Self {
            who: who.to_string(),
            ..self.clone()
        }
    }
}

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
