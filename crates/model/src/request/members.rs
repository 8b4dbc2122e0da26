//! The requests that change the members.

use super::PromoteRequest;
use crate::{ApiserverUrl, NodeName};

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
    /// What `apply` adds if the restart is one of its phases.
    pub in_apply: Option<RestartInApply>,
    /// The member that is about to be removed.
    pub replaced: Option<NodeName>,
}

/// What `apply` knows about the restart beyond the facts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestartInApply {
    /// The masters whose apiservers keep running while their members restart.
    pub kubelet_redirects: Vec<KubeletRedirect>,
}

/// Points a master's kubelet at another apiserver for a while. A kubelet starts no static pod while
/// its apiserver hangs, which that does without its only etcd member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KubeletRedirect {
    pub node: NodeName,
    /// The name of its Node.
    pub node_name: String,
    /// The master whose credentials etcdha uses to ask the apiservers.
    pub admin: NodeName,
    /// The server that the kubelet has before and afterwards.
    pub usual: ApiserverUrl,
    /// The master's own apiserver.
    pub own: ApiserverUrl,
    /// The server that the kubelet has meanwhile.
    pub other: ApiserverUrl,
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
