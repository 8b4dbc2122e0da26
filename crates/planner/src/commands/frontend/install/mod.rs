//! `frontend install`: installs the front end on a set of nodes, or removes it.
//!
//! Invariant: a name never resolves to an address that nothing balances yet. The order is files,
//! kernel, name, controller; removal reverses it. Another host's kernel can't be changed through
//! its files, so the plan says what is left to do there. On another host that has joined, the name
//! is set only after the front end runs. When a unit replaces a pod, or a pod a unit, the old one
//! is removed only after the new one runs.

mod actions;
mod deployment;
mod node_files;
mod node_plan;
mod plan;
mod preflight;
mod remove;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

pub use deployment::kind_on;
use etcdha_model::{ClusterSpec, NodeName};
pub use node_files::{cloud_init_template, with_own_file};
pub use plan::plan;
pub(crate) use plan::plan_with_ca;
pub use remove::{clean, plan as plan_removal};

use crate::frontend_files::FrontendKind;

/// The operator's options.
#[derive(Clone, Debug)]
pub struct InstallRequest {
    /// The declared cluster; paths are absolute.
    pub spec: ClusterSpec,
    /// The nodes; all if empty.
    pub nodes: Vec<NodeName>,
    /// How the controller runs; by default as it already does on each node.
    pub kind: Option<FrontendKind>,
    /// How it runs on a node that has none yet; by default as on the other nodes.
    pub default_kind: Option<FrontendKind>,
    /// True if lines of `/etc/hosts` that map the endpoint's name to a master may lose that name.
    pub may_take_name: bool,
    /// The image, for pods; by default the one that each node has.
    pub image: Option<String>,
    /// The program on the hosts, for units; by default the one that each node has.
    pub binary: Option<PathBuf>,
    /// The masters that are about to create the cluster together with the first one.
    pub starting: Vec<NodeName>,
}

impl InstallRequest {
    /// Returns the request for all nodes, each of which keeps the kind of front end that it has.
    pub fn new(spec: &ClusterSpec) -> Self {
        Self {
            spec: spec.clone(),
            nodes: Vec::new(),
            kind: None,
            default_kind: None,
            may_take_name: false,
            image: None,
            binary: None,
            starting: Vec::new(),
        }
    }
}
