//! `frontend install`: installs the front end on a set of nodes, or removes it.
//!
//! Invariant: a name never resolves to an address that nothing balances yet. The order is files,
//! kernel, name, controller; removal reverses it. Another host's kernel can't be changed through
//! its files, so the plan says what is left to do there. On another host that has joined, the name
//! is set only after the front end runs. When a unit replaces a pod, or a pod a unit, the old one
//! is removed only after the new one runs.

mod actions;
mod controller;
mod deployment;
mod node_plan;
mod observe;
mod plan;
mod preflight;
mod remove;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

pub use controller::ensure_no_controller;
use etcdha_model::NodeName;
pub(crate) use observe::{FoundFile, has_ip_vs, is_hosts_file};
#[cfg(test)]
pub(crate) use observe::{KernelFacts, UnitFacts};
pub use observe::{
    ObservedNode, drains_elsewhere, observe, observe_here, observe_kernel,
    observe_kernel_for_removal, with_own_file,
};
pub use plan::plan;
pub(crate) use plan::plan_with_ca;
pub use remove::{clean, plan as plan_removal};

use super::files::FrontendKind;
use crate::Cluster;

/// The operator's options.
#[derive(Clone, Debug)]
pub struct InstallRequest {
    /// The declared cluster; paths are absolute.
    pub spec: Cluster,
    /// The nodes; all if empty.
    pub nodes: Vec<NodeName>,
    /// How the controller runs; by default as it already does on each node.
    pub kind: Option<FrontendKind>,
    /// How it runs on a node that has none yet; by default as on the other nodes.
    pub default_kind: Option<FrontendKind>,
    /// The image, for pods; by default the one that each node has.
    pub image: Option<String>,
    /// The program on the hosts, for units; by default the one that each node has.
    pub binary: Option<PathBuf>,
}
