//! Workflows for the front end: on this node, on all nodes, and for other load balancers.

pub mod install;
pub mod lint;
pub mod local;
pub(crate) mod proxy;
pub mod remote;
pub mod write;
