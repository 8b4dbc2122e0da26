//! Workflows for the cluster as a whole: restore and recovery.

pub mod recover;
pub mod restore;
