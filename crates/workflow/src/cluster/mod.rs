//! Workflows for the cluster as a whole: status, size, topology, restore and recovery.

pub mod access;
pub mod declared_members;
pub mod diagnose;
pub(crate) mod hosts;
pub mod inspect;
pub(crate) mod matching;
mod member_problems;
pub mod overview;
pub mod recover;
pub(crate) mod release_notes;
pub mod restore;
pub mod second_cluster;
pub mod size;
pub mod status;
pub mod topology;
