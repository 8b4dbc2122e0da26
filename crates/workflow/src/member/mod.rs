//! Workflows that change the membership, and the checks that they share.

pub mod add;
pub(crate) mod expected;
pub(crate) mod files;
pub mod pending_removals;
pub mod phases;
#[cfg(test)]
mod quorum_tests;
pub mod remove;
pub mod replace;
#[cfg(test)]
mod restart_guard_tests;
pub mod update;
