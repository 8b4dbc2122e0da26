//! Workflows for hosts: identifying, checking, preparing and cleaning them.

pub(crate) mod cgroups;
pub mod check;
pub mod clean;
pub(crate) mod etcd_service;
pub(crate) mod etcd_setup;
pub mod files;
pub mod identity;
pub mod prepare;
pub mod program;
pub mod serve;
pub mod sudo;
