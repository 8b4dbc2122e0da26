//! The requests of `etcdha_model`, and what a planner gets beside them.

mod nodes;

use std::ops::{Deref, DerefMut};

use etcdha_model::{ClusterSpec, Fix, NodeName, advice};
use etcdha_steps::{Receipt, WriteFile};

pub use etcdha_model::request::*;
pub use nodes::{Addon, Inputs, NodesRequest};

/// The parameters of `member update`. It is planned with the cluster file as that will be.
#[derive(Clone, Debug)]
pub struct UpdateRequest {
    /// The member's node.
    pub name: NodeName,
    /// The edit of the cluster file, if that does not have the address yet.
    pub declaration: Option<WriteFile>,
    /// The lint rules whose errors on a running member are accepted.
    pub ignore_lint: Vec<String>,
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
    /// The release of Kubernetes to which the same run goes on to upgrade.
    pub next_kubernetes: Option<etcdha_model::KubernetesVersion>,
}

impl Options {
    /// Returns advice that names another change, which an unfinished run would block.
    pub fn abandon_first(&self, request: Request) -> Fix {
        abandon_first(self.interrupted.is_some(), request)
    }

    /// Returns the advice for finishing a change of the CA without a member that is lost.
    pub fn continue_without(&self, name: &NodeName) -> Fix {
        advice!(
            "{}, take it out of the cluster file, and run this again",
            self.abandon_first(Request::remove(name))
        )
    }
}

pub(crate) fn abandon_first(is_continued: bool, request: Request) -> Fix {
    if is_continued {
        advice!("{}, then {}", WorkflowRequest::Abandon, request)
    } else {
        request.into()
    }
}
