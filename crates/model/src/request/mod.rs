//! What an operator asks for, as a plain value. The advice of a finding or a refusal is such a value, too.
//!
//! Invariant: only this module spells commands, and a test compares them with the real ones. A word
//! in capitals stands for a value that only the operator knows.

mod apiservers;
mod certificates;
mod command;
mod members;
mod tools;
mod workflows;

use std::fmt;

use crate::{EtcdVersion, Fix, NodeName, Revision};

pub use apiservers::{EtcdTlsFiles, RepointRequest, ServerSelection};
pub use certificates::{
    CertificateRequest, Existing, IssueRequest, Key, KeyChoice, KeysRequest, RotateOptions,
};
pub use command::{Argument, Command, Line};
pub use members::{AddRequest, ExistingMembers, RemoveRequest};
pub use tools::{FrontEndRequest, Query, SetupRequest, SnapshotRequest};
pub use workflows::{Backup, RecoverOptions, RestoreMoment, RestoreOptions, WorkflowRequest};

/// What a command is asked to do. An empty list of names stands for all members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Restart {
        names: Vec<NodeName>,
    },
    ApplySettings {
        names: Vec<NodeName>,
    },
    Defragment {
        names: Vec<NodeName>,
        always: bool,
    },
    EndNospace,
    Compact(Compaction),
    Disarm,
    ChangeRelease(ReleaseRequest),
    /// Without a name, any other voter takes over.
    MoveLeader {
        to: Option<String>,
    },
    Promote(PromoteRequest),
    Add(AddRequest),
    Remove(RemoveRequest),
    /// Like `Remove`, but it leaves a host alone that is a member.
    Clean(RemoveRequest),
    /// Puts `new` in the place of `old`, which may be the same node.
    Replace {
        old: NodeName,
        new: NodeName,
    },
    Repoint(RepointRequest),
    Certificates(CertificateRequest),
    Repair(RepairRequest),
    Workflow(WorkflowRequest),
    Query(Query),
    Snapshot(SnapshotRequest),
    FrontEnd(FrontEndRequest),
    Setup(SetupRequest),
}

/// The parameters of `node repair`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RepairRequest {
    pub names: Vec<NodeName>,
    /// True if damaged files of the control plane are removed, so that `restore` can put them back.
    pub set_aside: bool,
}

impl Request {
    pub fn add(names: Vec<NodeName>) -> Self {
        Self::Add(AddRequest::new(names))
    }

    pub fn promote(who: &(impl ToString + ?Sized)) -> Self {
        Self::Promote(PromoteRequest::new(&who.to_string()))
    }

    pub fn remove(who: &(impl ToString + ?Sized)) -> Self {
        Self::Remove(RemoveRequest::new(who))
    }

    pub fn clean(who: &(impl ToString + ?Sized)) -> Self {
        Self::Clean(RemoveRequest::new(who))
    }

    /// Returns the request that gives a member new data on the same host.
    pub fn replace(name: &NodeName) -> Self {
        Self::Replace {
            old: name.clone(),
            new: name.clone(),
        }
    }

    pub fn repair_of(name: &NodeName) -> Self {
        Self::Repair(RepairRequest {
            names: vec![name.clone()],
            set_aside: false,
        })
    }

    /// Returns the nodes that a request for a repair names. It is empty for other requests.
    pub fn nodes(&self) -> Vec<&str> {
        let names = match self {
            Self::Restart { names }
            | Self::Defragment { names, .. }
            | Self::Add(AddRequest { names, .. })
            | Self::Repoint(RepointRequest { names, .. })
            | Self::Repair(RepairRequest { names, .. })
            | Self::Certificates(
                CertificateRequest::Issue { names, .. }
                | CertificateRequest::RenewAll { names, .. },
            )
            | Self::FrontEnd(FrontEndRequest::Install { names, .. })
            | Self::Setup(SetupRequest::PrepareNodes { names, .. }) => names,
            Self::Promote(PromoteRequest { who, .. }) | Self::Remove(RemoveRequest { who, .. }) => {
                return vec![who];
            }
            Self::Replace { old, new } => return vec![old.as_str(), new.as_str()],
            Self::Workflow(WorkflowRequest::UpdateMember { name, .. }) => {
                return vec![name.as_str()];
            }
            _ => return Vec::new(),
        };
        names.iter().map(NodeName::as_str).collect()
    }

    pub const RESTART: Self = Self::Restart { names: Vec::new() };
    pub const APPLY_SETTINGS: Self = Self::ApplySettings { names: Vec::new() };
    pub const DEFRAGMENT: Self = Self::Defragment {
        names: Vec::new(),
        always: false,
    };
}

/// Lets each kind of request stand for a `Request` or a `Fix`, and print as its command line.
macro_rules! kinds_of_request {
    ($($variant:ident($kind:ty)),*) => {$(
        impl From<$kind> for Request {
            fn from(request: $kind) -> Self {
                Self::$variant(request)
            }
        }

        impl From<$kind> for Fix {
            fn from(request: $kind) -> Self {
                Self::request(request)
            }
        }

        impl fmt::Display for $kind {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                Request::from(self.clone()).fmt(f)
            }
        }
    )*};
}

kinds_of_request!(
    Certificates(CertificateRequest),
    ChangeRelease(ReleaseRequest),
    FrontEnd(FrontEndRequest),
    Query(Query),
    Repoint(RepointRequest),
    Setup(SetupRequest),
    Snapshot(SnapshotRequest),
    Workflow(WorkflowRequest)
);

/// How much history a compaction leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compaction {
    /// This is the oldest revision that stays readable.
    To(i64),
    /// This many revisions before the current one stay readable.
    Keep(u32),
}

impl Compaction {
    pub fn target(self, current: Revision) -> Revision {
        match self {
            Self::To(revision) => Revision(revision),
            Self::Keep(count) => Revision(current.0.saturating_sub(i64::from(count))),
        }
    }
}

/// The release to go to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReleaseRequest {
    pub to: EtcdVersion,
    /// True if it is meant to be an older one.
    pub is_downgrade: bool,
    /// Its image, if that is not the running one with another tag.
    pub image: Option<String>,
    /// Its program on the hosts, if that is not the one which the units start.
    pub binary: Option<String>,
}

impl ReleaseRequest {
    pub fn new(to: &EtcdVersion, is_downgrade: bool) -> Self {
        Self {
            to: to.clone(),
            is_downgrade,
            image: None,
            binary: None,
        }
    }

    pub fn upgrade(to: &EtcdVersion) -> Self {
        Self::new(to, false)
    }

    pub fn downgrade(to: &EtcdVersion) -> Self {
        Self::new(to, true)
    }

    pub fn command(&self) -> &'static str {
        if self.is_downgrade {
            "etcd downgrade"
        } else {
            "etcd upgrade"
        }
    }
}

/// The promotion of a learner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PromoteRequest {
    /// Its node's name, its name in etcd, or its id.
    pub who: String,
    /// How many raft entries it may be behind.
    pub max_lag: u64,
    /// True if the operator accepts two voting members.
    pub allow_two: bool,
    /// The lint rules whose errors the operator accepts.
    pub ignore_lint: Vec<String>,
}

impl PromoteRequest {
    pub const DEFAULT_MAX_LAG: u64 = 1000;

    pub fn new(who: &str) -> Self {
        Self {
            who: who.to_owned(),
            max_lag: Self::DEFAULT_MAX_LAG,
            allow_two: false,
            ignore_lint: Vec::new(),
        }
    }
}
