//! `recover`: decides what can be saved from the disks of a cluster that has lost its quorum.
//!
//! A history is an intact database followed by log entries from any of the disks (`history`).
//! `completeness` checks whether it has every acknowledged write. `course` decides what an earlier
//! run has left to do. The snapshot that is saved from a history is then restored like any other.
//!
//! Invariant: a member's own files are never booted. A new cluster of one member is built from a
//! verified database and verified log entries.

mod backup;
mod completeness;
mod course;
mod earlier;
pub mod guards;
pub mod history;
mod releases;
#[cfg(test)]
mod tests;

pub use backup::Backup;
pub use completeness::{Verdict, verdict};
pub use course::{Course, Rescued, course, log_positions};
pub use earlier::{EarlierRecovery, PastEvents};
pub use releases::Releases;

/// The command name of its plans in receipts.
pub const COMMAND: &str = "recover";
