//! Why an image cannot be read.

use std::io;

use super::defect::Defect;
use super::meta::MetaDefect;

/// An error that stops reading.
#[derive(Debug, thiserror::Error)]
pub enum BoltError {
    /// The source failed, or became shorter while it was read.
    #[error("reading {length} bytes at offset {offset} failed")]
    Io {
        /// Where the read began.
        offset: u64,
        /// How many bytes were wanted.
        length: u64,
        /// The underlying error.
        source: io::Error,
    },
    /// The file has no bytes.
    #[error("the file is empty, expected a bbolt database")]
    Empty,
    /// Neither meta page is usable.
    #[error(
        "not a bbolt database: the meta page at offset {offset} has {reason}, and no other one is valid"
    )]
    NoMeta {
        /// The offset of the meta page that came closest to being valid.
        offset: u64,
        /// What is wrong with it.
        reason: MetaDefect,
    },
    /// It was written on a big-endian machine.
    #[error(
        "the database was written on a big-endian machine, expected little-endian (x86-64, arm64)"
    )]
    BigEndian,
    /// The file ends before the pages that its meta page counts.
    #[error("the file is truncated: {size} bytes, but its meta page counts {expected}")]
    Truncated {
        /// The actual file size.
        size: u64,
        /// The expected image size, without a digest.
        expected: u64,
    },
    /// A page violates the format.
    #[error("{0}")]
    Damaged(Defect),
}

impl BoltError {
    pub(super) fn io(offset: u64, length: usize, source: io::Error) -> Self {
        Self::Io {
            offset,
            length: length as u64,
            source,
        }
    }

    /// Returns true for an I/O error, as opposed to invalid contents.
    pub fn is_io(&self) -> bool {
        matches!(self, Self::Io { .. })
    }
}

impl From<Defect> for BoltError {
    fn from(defect: Defect) -> Self {
        Self::Damaged(defect)
    }
}
