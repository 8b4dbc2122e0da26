//! What an operator asks for, as a plain value. A finding's advice is such a value, too.

mod apiservers;
mod certificates;
mod members;
mod nodes;
mod workflows;

use std::fmt;
use std::ops::{Deref, DerefMut};

use etcdha_model::Revision;
use etcdha_model::{ClusterSpec, EtcdVersion, NodeName, shell_word};
use etcdha_plan::Receipt;

pub use apiservers::{EtcdTlsFiles, RepointRequest, ServerSelection};
pub use certificates::{CertificateRequest, Existing, IssueRequest, RotateOptions};
pub use members::{
    AddRequest, ExistingMembers, KubeletRedirect, RemoveRequest, RestartInApply, UpdateRequest,
};
pub use nodes::{Addon, Inputs, NodesRequest};
pub use workflows::{Backup, WorkflowRequest};

/// A change of the cluster. An empty list of names stands for all members.
#[derive(Clone, Debug, PartialEq)]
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
}

/// The parameters of `node repair`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RepairRequest {
    pub names: Vec<NodeName>,
    /// True if damaged files of the control plane are removed, so that `restore` can put them back.
    pub set_aside: bool,
}

impl From<WorkflowRequest> for Request {
    fn from(request: WorkflowRequest) -> Self {
        Self::Workflow(request)
    }
}

/// One command's request, together with the cluster file and the options that all commands have. It
/// dereferences to the request.
#[derive(Clone, Debug)]
pub struct Planning<R> {
    pub spec: ClusterSpec,
    pub allow_quorum_risk: bool,
    pub wait_seconds: u64,
    pub request: R,
}

impl<R> Planning<R> {
    pub fn new(spec: &ClusterSpec, options: &Options, request: R) -> Self {
        Self {
            spec: spec.clone(),
            allow_quorum_risk: options.allow_quorum_risk,
            wait_seconds: options.wait_seconds,
            request,
        }
    }

    /// Returns another request for the same cluster, with the same options.
    pub(crate) fn with<S>(&self, request: S) -> Planning<S> {
        Planning {
            spec: self.spec.clone(),
            allow_quorum_risk: self.allow_quorum_risk,
            wait_seconds: self.wait_seconds,
            request,
        }
    }
}

impl<R> Deref for Planning<R> {
    type Target = R;

    fn deref(&self) -> &R {
        &self.request
    }
}

impl<R> DerefMut for Planning<R> {
    fn deref_mut(&mut self) -> &mut R {
        &mut self.request
    }
}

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

/// The options that all requests have.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Go on although writes or the API pause, or another node is about to fail.
    pub allow_quorum_risk: bool,
    /// The operator reads the plan before anything is applied. A pause that a single master can't
    /// avoid is then part of the question, and no refusal.
    pub is_reviewed: bool,
    /// How long a member or an apiserver may take to serve again.
    pub wait_seconds: u64,
    /// The run that is continued.
    pub interrupted: Option<Box<Receipt>>,
}

impl Options {
    /// Returns the start of advice that names another change, which an unfinished run would block.
    pub fn abandon_first(&self) -> &'static str {
        abandon_first(self.interrupted.is_some())
    }

    /// Returns the advice for finishing a change of the CA without a member that is lost.
    pub fn continue_without(&self, name: &NodeName) -> String {
        format!(
            "{}etcdha member remove {name}, take it out of the cluster file, and run this again",
            self.abandon_first()
        )
    }
}

pub(crate) fn abandon_first(is_continued: bool) -> &'static str {
    if is_continued {
        "etcdha abandon, then "
    } else {
        ""
    }
}

/// A request as it is advised. It prints as its command line.
#[derive(Clone, Debug, PartialEq)]
pub struct Command {
    pub request: Request,
    pub allow_quorum_risk: bool,
}

impl Command {
    /// Returns the arguments that follow the program's name.
    pub fn arguments(&self) -> Vec<String> {
        let mut words = self.request.arguments();
        if self.allow_quorum_risk {
            words.push("--allow-quorum-risk".to_owned());
        }
        words
    }
}

impl Request {
    pub(crate) fn repair_of(name: &NodeName) -> Self {
        Self::Repair(RepairRequest {
            names: vec![name.clone()],
            set_aside: false,
        })
    }

    fn arguments(&self) -> Vec<String> {
        let with_names = |command: &str, names: &[NodeName]| {
            let words = command.split(' ').map(str::to_owned);
            words.chain(names.iter().map(ToString::to_string)).collect()
        };
        let flag = |name: &str, value: &str| [name.to_owned(), value.to_owned()];
        match self {
            Self::Restart { names } => with_names("member restart", names),
            Self::ApplySettings { names } => with_names("member restart --settings", names),
            Self::Defragment {
                names,
                always: true,
            } => with_names("etcd defrag --force", names),
            Self::Defragment { names, .. } => with_names("etcd defrag", names),
            Self::EndNospace => with_names("etcd defrag --nospace", &[]),
            Self::Compact(Compaction::To(revision)) => {
                with_names(&format!("etcd compact {revision}"), &[])
            }
            Self::Compact(Compaction::Keep(count)) => {
                with_names(&format!("etcd compact --keep-revisions {count}"), &[])
            }
            Self::Certificates(request) => with_names(&request.command_line(), &[]),
            Self::Disarm => with_names("etcd disarm", &[]),
            Self::Repair(RepairRequest {
                names,
                set_aside: true,
            }) => with_names("node repair --set-aside", names),
            Self::Repair(RepairRequest { names, .. }) => with_names("node repair", names),
            Self::Workflow(request) => request.arguments(),
            Self::MoveLeader { to } => {
                let mut words: Vec<String> = with_names("member move-leader", &[]);
                words.extend(to.clone());
                words
            }
            Self::ChangeRelease(release) => release.arguments(),
            Self::Add(add) => with_names("member add", &add.names),
            Self::Remove(remove) => {
                let mut words: Vec<String> = with_names("member remove", &[]);
                words.push(remove.who.clone());
                words.extend(
                    remove
                        .keep_apiservers
                        .then(|| "--keep-apiservers".to_owned()),
                );
                words
            }
            Self::Clean(clean) => {
                let mut words: Vec<String> = with_names("node clean", &[]);
                words.push(clean.who.clone());
                words
            }
            Self::Replace { old, new } => {
                let mut words: Vec<String> =
                    with_names("member replace", std::slice::from_ref(old));
                if new != old {
                    words.extend(flag("--with", new.as_str()));
                }
                words
            }
            Self::Repoint(repoint) => with_names(
                etcdha_model::current_name(repoint.selection.command()),
                &repoint.names,
            ),
            Self::Promote(promote) => {
                let mut words: Vec<String> = with_names("member promote", &[]);
                words.push(promote.who.clone());
                if promote.max_lag != PromoteRequest::DEFAULT_MAX_LAG {
                    words.extend(flag("--max-lag", &promote.max_lag.to_string()));
                }
                if promote.allow_two {
                    words.push("--allow-two".to_owned());
                }
                for rule in &promote.ignore_lint {
                    words.extend(flag("--ignore-lint", rule));
                }
                words
            }
        }
    }
}

impl ReleaseRequest {
    fn arguments(&self) -> Vec<String> {
        let mut words = vec!["etcd".to_owned(), self.command().to_owned()];
        let flags = [
            ("--to", Some(self.to.to_string())),
            ("--image", self.image.clone()),
            ("--etcd-binary", self.binary.clone()),
        ];
        for (flag, value) in flags {
            words.extend(value.into_iter().flat_map(|value| [flag.to_owned(), value]));
        }
        words
    }

    pub fn command(&self) -> &'static str {
        if self.is_downgrade {
            "downgrade"
        } else {
            "upgrade"
        }
    }
}

impl From<Request> for Command {
    fn from(request: Request) -> Self {
        Self {
            request,
            allow_quorum_risk: false,
        }
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Command::from(self.clone()).fmt(f)
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("etcdha")?;
        let words = self.arguments();
        words
            .iter()
            .try_for_each(|word| write!(f, " {}", shell_word(word)))
    }
}
