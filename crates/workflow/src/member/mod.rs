//! Workflows that change the membership, and the checks that they share.

pub mod add;
pub mod config;
pub(crate) mod drift;
pub(crate) mod expected;
pub(crate) mod files;
pub(crate) mod health;
pub mod kubernetes_view;
pub mod pending_removals;
pub mod phases;
#[cfg(test)]
mod quorum_tests;
pub mod remarks;
pub mod remove;
pub mod replace;
pub mod roles;
pub mod update;
