//! `recover`: rebuilds a cluster that has permanently lost its quorum from what is left on
//! the members' disks, which may be damaged, and reports whether the result is complete.
//!
//! Every disk is copied to this machine and examined (`disk`). A history is an intact database
//! followed by log entries from any of the disks (`history`). `completeness` checks whether it has
//! every acknowledged write. A real etcd applies the entries (`boot`), a snapshot is saved from it,
//! and `restore` does the rest. `course` decides which of this an earlier run has left to do.
//!
//! Invariant: nothing on a host changes before that restore. The booted etcd is the only member of
//! a new cluster, so it knows no address of the old one.

mod backups;
mod boot;
mod completeness;
mod course;
mod database;
mod disk;
mod earlier;
mod history;
mod image_store;
mod observe;
mod plan;
mod program;
mod rescue;
#[cfg(test)]
mod tests;

pub use backups::BackupPlaces;
pub use course::{Course, course};
pub use disk::{CollectError, Disk, DiskCopies, collect};
pub use earlier::{EarlierRecovery, PastEvents, unused_name};
pub use observe::{RecoveryObservation, Survivor, observe};
pub use plan::{check_disks, ensure_no_v2_keys};
pub use rescue::{Rescue, RescueEvents, Rescued};

/// The command name of its plans in receipts.
pub const COMMAND: &str = "cluster recover";
