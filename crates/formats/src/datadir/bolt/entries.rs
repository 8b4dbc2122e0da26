//! Iterates over a bucket's entries, treating any defect as an error.

use super::error::BoltError;
use super::leaf::Leaf;
use super::page_set::PageSet;
use super::read_at::ReadAt;
use super::walk::{Step, Walk};
use crate::datadir::Checksum;

/// An entry of a bucket. Valid until the next one is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    /// Its key, never empty.
    pub key: &'a [u8],
    pub value: &'a [u8],
    /// The key and value as one contiguous slice.
    pub key_and_value: &'a [u8],
    /// The page it is on; 0 for an inline page.
    pub page: u64,
    /// Its index on the page.
    pub element: u32,
    /// Offset in the file of its element.
    pub offset: u64,
    /// Offset in the file of its key; the value follows the key.
    pub key_offset: u64,
}

impl Entry<'_> {
    /// Offset in the file of its value.
    pub fn value_offset(&self) -> u64 {
        self.key_offset + self.key.len() as u64
    }
}

/// The entries of a bucket, ascending by key.
///
/// A lending iterator: `while let Some(entry) = entries.next()? { … }`.
#[derive(Debug)]
pub struct Entries<'a, R> {
    walk: Walk<'a, R>,
}

impl<'a, R: ReadAt> Entries<'a, R> {
    pub(super) fn new(walk: Walk<'a, R>) -> Self {
        Self { walk }
    }

    pub(super) fn into_reached(self) -> PageSet {
        self.walk.into_reached()
    }

    /// Starts computing the checksum of the keys and values that are returned.
    pub fn begin_checksum(&mut self) {
        self.walk.begin_checksum();
    }

    /// Takes the checksum of all entries since it was started or last taken.
    pub fn take_checksum(&mut self) -> Checksum {
        self.walk.take_checksum(false)
    }

    /// Like `take_sum`, but leaves the most recent entry for the next checksum.
    pub fn take_checksum_before_last(&mut self) -> Checksum {
        self.walk.take_checksum(true)
    }

    /// Returns the next leaf as a whole if none of it was read yet, its entries are valid and
    /// contiguous, and `is_wanted` accepts it. Otherwise, continue with [`Entries::next`].
    ///
    /// # Errors
    /// As [`Entries::next`].
    pub fn next_leaf(
        &mut self,
        is_wanted: impl FnOnce(&Leaf<'_>) -> bool,
    ) -> Result<Option<Leaf<'_>>, BoltError> {
        self.walk.leaf(is_wanted)
    }

    /// Returns the next entry, or `None` after the last.
    ///
    /// # Errors
    /// The source fails, or a defect is found. Don't continue after an error.
    #[inline]
    #[expect(
        clippy::should_implement_trait,
        reason = "an Iterator cannot lend its buffer"
    )]
    pub fn next(&mut self) -> Result<Option<Entry<'_>>, BoltError> {
        match self.walk.step()? {
            None => Ok(None),
            Some(Step::Entry(entry)) => Ok(Some(entry)),
            Some(Step::Defect(defect)) => Err(defect.into()),
        }
    }
}
