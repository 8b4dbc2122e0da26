//! Errors from reading a snapshot.

use super::meta_bucket::MetaValueError;
use crate::datadir::bolt::{BoltError, Entry};
use crate::datadir::schema::{Contradiction, KeyValueError, RevisionKeyError};

/// An error that stops a command which needs the whole snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The image cannot be read, or is damaged.
    #[error(transparent)]
    Image(#[from] BoltError),
    /// An entry is not what etcd writes.
    #[error("the entry at offset {offset} is damaged: {reason}")]
    Entry {
        /// The file offset of its element.
        offset: u64,
        /// What is wrong with it.
        reason: EntryError,
    },
    /// The freelist contradicts the trees.
    #[error("the list of free pages, at offset {offset}, is damaged: {reason}")]
    FreePages {
        /// Offset in the file.
        offset: u64,
        /// The first problem found.
        reason: String,
    },
    /// A bucket that every etcd database has is missing.
    #[error("there is no bucket {0}, expected a database of etcd")]
    NoBucket(&'static str),
    /// The revision is newer than the snapshot.
    #[error("revision {wanted} is in the future: the snapshot ends at {current}")]
    Future {
        /// The requested revision.
        wanted: i64,
        /// The snapshot's own revision.
        current: i64,
    },
    /// The revision has been compacted.
    #[error("revision {wanted} is compacted: the history begins at {compacted}")]
    Compacted {
        /// The requested revision.
        wanted: i64,
        /// The compaction revision.
        compacted: i64,
    },
    /// There is not enough memory to track even one partition of the keys.
    #[error(
        "there is not enough memory to track the keys of this snapshot: 256 MiB is always enough"
    )]
    Memory,
    /// The progress callback cancelled the operation.
    #[error("interrupted")]
    Interrupted,
    /// More entries than any etcd can hold.
    #[error("more than {} entries in the bucket key", u32::MAX)]
    TooManyEntries,
}

/// What is wrong with an entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    /// Its key is not a revision.
    #[error("its key is not a revision: {0}")]
    Revision(#[from] RevisionKeyError),
    /// Its value is not a `KeyValue` message.
    #[error("its value is {0}")]
    KeyValue(#[from] KeyValueError),
    /// Its revision fields contradict the revision that it is stored under.
    #[error("{0}")]
    Contradiction(#[from] Contradiction),
    /// An invalid entry in the `meta` bucket.
    #[error(transparent)]
    Meta(#[from] MetaValueError),
}

impl SnapshotError {
    pub(super) fn entry(entry: &Entry<'_>, reason: EntryError) -> Self {
        Self::Entry {
            offset: entry.offset,
            reason,
        }
    }

    /// Returns true if the file could not be read, as opposed to being damaged.
    pub fn is_io(&self) -> bool {
        matches!(self, Self::Image(error) if error.is_io())
    }

    /// Returns true if the file is damaged.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Image(error) => !error.is_io(),
            Self::Entry { .. }
            | Self::FreePages { .. }
            | Self::NoBucket(_)
            | Self::TooManyEntries => true,
            Self::Future { .. } | Self::Compacted { .. } | Self::Memory | Self::Interrupted => {
                false
            }
        }
    }
}
