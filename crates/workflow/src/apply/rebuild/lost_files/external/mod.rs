//! Puts back the files that the hosts of an external etcd have lost.
//!
//! `start_files.rs` makes a lost unit or manifest from another
//! member's, `shared_files.rs` finds the CAs and keys, and `repair.rs` plans with all of these.
//!
//! Invariant: a file that has any content is never replaced here. A member that runs is restarted
//! only if it sees a deleted mount, because etcd reads its own certificates again for each connection.

mod backup;
mod members;
mod repair;
mod shared_files;
mod start_files;

pub(super) use backup::Backup;
pub(super) use repair::ExternalRepair;
