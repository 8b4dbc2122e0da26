//! Workflows for the cluster as a whole: status, size, topology, restore and recovery.

pub mod access;
pub(crate) mod hosts;
pub mod recover;
pub mod restore;
