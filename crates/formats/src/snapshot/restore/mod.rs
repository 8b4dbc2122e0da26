//! Builds a member's database from a snapshot: summarizes the snapshot, copies its entries with
//! edits into a new file, and verifies that file.
//!
//! Invariant: an image is only read; a restore is a copy with edits, so every revision, lease, user
//! and unknown bucket arrives unless it is listed in [`Edit`].

mod edit;
mod error;
mod predict;
mod rewrite;
mod summary;

#[cfg(test)]
mod tests;

// Re-exported for the callers that write the files of a data directory.
pub use edit::Edit;
pub use error::RestoreError;
pub use predict::predict_hash_kv;
pub use rewrite::{Rewritten, rewrite, verify_rewritten};
pub use summary::{SnapshotSummary, summarize};

pub use crate::datadir::bolt::{Image, WriteError};
pub use crate::datadir::wal::{SEGMENT_BYTES, SEGMENT_NAME, bootstrap_segment, read_segment};
pub use crate::datadir::{
    BootstrapCluster, BootstrapMember, TERM, bootstrap_snap, read_snap, snap_name,
};
pub use crate::snapshot::ProgressFn;
