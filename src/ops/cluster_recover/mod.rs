//! `cluster recover`: the quorum is lost for good, and the disks of some members are left. Which of them knows most, and what
//! does it hold?
//!
//! A database file alone lacks what etcd had only written to its log yet. So a copy of the member whose log reaches furthest is
//! booted by a real etcd, which replays the log, and a snapshot is saved from there. `cluster_restore` does the rest.
//!
//! Invariant: a member's own data is never written to, only set aside. The copy talks to nobody: its certificates are of a CA that no
//! member knows and that trusts none of theirs.

mod boot;
mod earlier;
mod observe;
mod plan;
#[cfg(test)]
mod tests;

pub use boot::{BootError, Copy, boot};
pub use earlier::{Earlier, unused_name};
pub use observe::{Looked, Survivor, observe};
pub use plan::{Choice, REFUSALS, choose, left_out, stop};

/// What its plans are called in receipts.
pub const COMMAND: &str = "cluster recover";
