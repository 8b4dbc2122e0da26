//! The requests that change the members.

use super::PromoteRequest;
use crate::NodeName;

/// The parameters of `member add`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddRequest {
    /// The members to add, in order.
    pub names: Vec<NodeName>,
    /// The maximum number of raft entries that a learner may be behind when it is promoted.
    pub max_lag: u64,
    /// Accept two voters at the end, which are worse than one.
    pub allow_two: bool,
    /// Replace certificates on the new hosts that are not valid for them.
    pub replace_certificates: bool,
    /// How to treat the members that are already running.
    pub existing: ExistingMembers,
}

impl AddRequest {
    pub fn new(names: Vec<NodeName>) -> Self {
        Self {
            names,
            max_lag: PromoteRequest::DEFAULT_MAX_LAG,
            allow_two: false,
            replace_certificates: false,
            existing: ExistingMembers::default(),
        }
    }
}

/// Options for the members that are already running.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExistingMembers {
    /// Lint rules whose errors are accepted.
    pub ignore_lint: Vec<String>,
    /// Restart none of them, even if one could bootstrap a second cluster.
    pub no_restart: bool,
    /// A later phase restarts them, so the plan need not warn.
    pub restart_follows: bool,
    /// The restart is a phase of `apply`.
    pub in_apply: bool,
    /// The member that is about to be removed.
    pub replaced: Option<NodeName>,
}

/// The parameters of `member remove`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoveRequest {
    /// The member: its node's name, its etcd name, or its ID in hex.
    pub who: String,
    /// Whether its host is about to rejoin, and so stays in the cluster file.
    pub rejoins: bool,
    /// Leave the apiservers as they are.
    pub keep_apiservers: bool,
}

impl RemoveRequest {
    pub fn new(who: &(impl ToString + ?Sized)) -> Self {
        Self {
            who: who.to_string(),
            ..Self::default()
        }
    }
}
