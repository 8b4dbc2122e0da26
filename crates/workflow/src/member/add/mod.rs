//! `member add`: joins new members to a running cluster, keeping its data in place.
//!
//! `observe.rs` collects the facts, `preflight.rs` has the refusals, `plan.rs` orders the steps,
//! and `services.rs` has those for members under systemd. All additions are planned before the
//! first begins, because two voters are worse than one.

mod bootstrap_state;
mod foreign_members;
mod inherit;
mod kubeadm;
mod links;
mod observe;
mod observed;
mod plan;
mod preflight;
mod releases;
mod services;
#[cfg(test)]
pub(crate) mod tests;

use std::path::PathBuf;

use etcdha_clients::etcd::Quorum;
use etcdha_model::{ClientUrl, NodeName};
use etcdha_plan::{Action, Plan};
use etcdha_planner::rolling::KubeletRedirect;
use zeroize::Zeroizing;

use crate::Cluster;

pub(crate) use bootstrap_state::is_restart_due;
pub(crate) use kubeadm::update_kubeadm_config;
pub use observe::AddObservation;
pub(crate) use observe::observe;
pub(crate) use observed::Observed;
#[cfg(test)]
pub(crate) use observed::{
    CaFileState, ConsistencyError, ObservedService, ObservedTarget, PortState,
};
pub use plan::plan;
pub(crate) use plan::two_voters_note;
#[cfg(test)]
pub(crate) use preflight::REFUSALS;
pub(crate) use preflight::check_service_host;
pub(crate) use releases::check_can_join;
pub(crate) use services::chown_files;

/// The parameters of `member add`.
#[derive(Clone, Debug)]
pub struct MemberAddRequest {
    /// The cluster file.
    pub spec: Cluster,
    /// The members to add, in order.
    pub names: Vec<NodeName>,
    /// The maximum number of raft entries that a learner may be behind when it is promoted.
    pub max_lag: u64,
    /// Timeout for a member to start, and for progress while it catches up, in seconds.
    pub wait_seconds: u64,
    /// Accept two voters at the end, which are worse than one.
    pub allow_two: bool,
    /// The passphrase of the CA's key, if it is encrypted.
    pub passphrase: Option<Zeroizing<String>>,
    /// Replace certificates on the new hosts that are not valid for them.
    pub replace_certificates: bool,
    /// The backup directory on each host, with the manifests that earlier runs replaced.
    pub backup_dir: PathBuf,
    /// The operator's kubeconfig.
    pub kubeconfig: Option<PathBuf>,
    /// How to treat the members that are already running.
    pub existing: ExistingMembers,
}

/// What an addition does, for its report.
#[derive(Clone, Debug)]
pub struct AddSummary {
    /// The voting members afterwards.
    pub quorum: Quorum,
    /// The members that join.
    pub added: Vec<String>,
    /// The members that are restarted.
    pub restarted: Vec<String>,
    /// One endpoint of each member from before.
    pub endpoints: Vec<ClientUrl>,
}

impl AddSummary {
    pub(crate) fn of(observed: &Observed, plan: &Plan) -> Self {
        let after = plan.steps.iter().rev().find_map(|step| step.voters);
        let steps = plan.steps.iter();
        let restarts = steps.filter(|step| matches!(step.action, Action::RestartMember(_)));
        let joining = observed.targets.iter().filter(|_| !plan.is_empty());
        let members = observed.view.members.iter();
        Self {
            quorum: after.map_or(observed.view.quorum(), |it| Quorum { voters: it.voters }),
            added: joining.map(|target| target.name.to_string()).collect(),
            restarted: restarts.map(|step| step.on.to_string()).collect(),
            endpoints: members
                .filter_map(|it| it.info.client_urls.first().cloned())
                .collect(),
        }
    }
}

/// Options for the members that are already running.
#[derive(Clone, Debug, Default)]
pub struct ExistingMembers {
    /// Lint rules whose errors are accepted.
    pub ignore_lint: Vec<String>,
    /// Restart none of them, even if one could bootstrap a second cluster.
    pub no_restart: bool,
    /// A later phase restarts them, so the plan need not warn.
    pub restart_follows: bool,
    /// What `apply` adds if the restart is one of its phases.
    pub in_apply: Option<RestartInApply>,
    /// The member that is about to be removed.
    pub replaced: Option<NodeName>,
    /// The directory with the receipts of earlier runs.
    pub receipts: PathBuf,
}

/// What `apply` knows about the restart beyond what can be observed.
#[derive(Clone, Debug, Default)]
pub struct RestartInApply {
    /// The nodes that will have a front end by then.
    pub(crate) front_ends: Vec<NodeName>,
    /// The masters whose apiservers keep running while their members restart.
    pub(crate) kubelet_redirects: Vec<KubeletRedirect>,
}
