//! Errors from turning a snapshot into a database.

use crate::datadir::bolt::{BoltError, WriteError};
use crate::snapshot::SnapshotError;
use crate::snapshot::verify::{self, Finding};

/// What stops a restore.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The image can't be read or is damaged.
    #[error(transparent)]
    Image(#[from] BoltError),
    /// An entry is invalid.
    #[error(transparent)]
    Entry(SnapshotError),
    /// The new file can't be written.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// The snapshot must not be restored; holds the first error found.
    #[error("{}", verify::sentence(.0))]
    Invalid(Box<Finding>),
    /// The data read differs from what was verified, or the data written from what was read.
    #[error("{what} has the checksum {found:08x}, expected {expected:08x}")]
    Differs {
        /// Which file.
        what: &'static str,
        /// What was found.
        found: u32,
        /// What was expected.
        expected: u32,
    },
    /// The restore was cancelled.
    #[error("interrupted")]
    Interrupted,
}

impl From<SnapshotError> for RestoreError {
    fn from(error: SnapshotError) -> Self {
        match error {
            SnapshotError::Interrupted => Self::Interrupted,
            error => Self::Entry(error),
        }
    }
}
