//! The checksum of the entries that a walk returns.
//!
//! bbolt writes a leaf's entries contiguously, and checksumming one long run takes a third of the
//! time of checksumming each entry.

use std::mem;
use std::ops::Range;

use crate::datadir::Checksum;

/// The checksum of the entries returned since it was last taken.
#[derive(Debug, Default)]
pub(super) struct EntryChecksum {
    done: Checksum,
    /// The entries of the current leaf that are not in `done` yet.
    run: Range<usize>,
    /// Where the last of them begins.
    last: usize,
}

impl EntryChecksum {
    /// Adds the next entry, given by its range on the leaf.
    #[inline]
    pub(super) fn add(&mut self, leaf: &[u8], entry: Range<usize>) {
        if self.run.is_empty() || self.run.end != entry.start {
            self.flush(leaf);
            self.run.start = entry.start;
        }
        self.last = entry.start;
        self.run.end = entry.end;
    }

    /// Adds the pending run to the checksum. Must be called before the walk leaves the leaf.
    pub(super) fn flush(&mut self, leaf: &[u8]) {
        let run = mem::take(&mut self.run);
        self.last = 0;
        self.done.add(&leaf[run]);
    }

    /// Takes the checksum of all entries.
    pub(super) fn take(&mut self, leaf: &[u8]) -> Checksum {
        self.flush(leaf);
        mem::take(&mut self.done)
    }

    /// Takes the checksum of all but the last entry, which starts the next checksum.
    pub(super) fn take_before_last(&mut self, leaf: &[u8]) -> Checksum {
        self.done.add(&leaf[self.run.start..self.last]);
        self.run.start = self.last;
        mem::take(&mut self.done)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Holds for any layout of entries, and whenever the checksum is taken.
        #[test]
        fn sums_are_those_of_the_entries(
            leaves in prop::collection::vec(prop::collection::vec((0_usize..3, 1_usize..9, 0_u8..4), 0..9), 1..5),
        ) {
            let bytes: Vec<u8> = (0..=255).collect();
            let mut checksum = EntryChecksum::default();
            let mut expected = Checksum::default();
            for entries in leaves {
                let mut end = 0;
                for (gap, length, asked) in entries {
                    let entry = end + gap..end + gap + length;
                    end = entry.end;
                    checksum.add(&bytes, entry.clone());
                    if asked == 0 {
                        prop_assert_eq!(checksum.take_before_last(&bytes), mem::take(&mut expected));
                    }
                    expected.add(&bytes[entry]);
                    if asked == 1 {
                        prop_assert_eq!(checksum.take(&bytes), mem::take(&mut expected));
                    }
                }
                checksum.flush(&bytes);
            }
            prop_assert_eq!(checksum.take(&[]), expected);
        }
    }
}
