//! Workflows for hosts: checking, preparing and cleaning them.

pub(crate) mod cgroups;
pub mod check;
pub mod clean;
pub mod join;
pub mod prepare;
pub mod sudo;
mod swap;
