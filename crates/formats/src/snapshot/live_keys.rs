//! Finds the entries of the `key` bucket that are the last change of a live key.
//!
//! Invariant: apart from one bit per entry, memory does not grow with the number of keys. Each
//! change takes 16 bytes, up to [`CAPACITY`] changes; beyond that, the keys are partitioned by
//! digest and each partition takes its own pass.
//!
//! Keys can be long, so they are represented by an 88-bit digest: 64 bits of randomly keyed
//! SipHash, so that nobody can craft a collision, and 24 bits of a checksum. Among ten million
//! keys, the probability of an accidental collision is 10^-13.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

use super::error::SnapshotError;

/// The most changes held in memory: 176 MiB.
pub(super) const CAPACITY: usize = 11 << 20;
/// If even this many can't be allocated, nothing else would work either.
const MIN_CAPACITY: usize = 1 << 16;
/// How many changes a section buffers before it flushes them.
const BATCH: usize = 4096;

/// A change: its key's digest, its position counted from the end of the file, and whether the key
/// is live afterwards. A key's last change therefore sorts before its others.
type Change = u128;

/// The width of a position: 7 bits for the section, 32 for the entry's index in it.
const POSITION_BITS: u32 = 39;
const LAST_POSITION: u64 = (1 << POSITION_BITS) - 1;
/// The number of bits below the digest.
const BELOW_DIGEST: u32 = POSITION_BITS + 1;

/// Collects the changes in a file until each key's last one is known.
pub(super) struct Changes {
    digester: RandomState,
    buffer: Mutex<ChangeBuffer>,
}

struct ChangeBuffer {
    changes: Vec<Change>,
    capacity: usize,
    /// The partition being recorded in this pass, and those left for later passes.
    part: Partition,
    others: Vec<Partition>,
}

/// The keys whose digest starts with a given bit prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Partition {
    bits: u32,
    prefix: u128,
}

impl Changes {
    /// Allocates for up to `entries` entries, with at most `capacity` in memory at a time.
    ///
    /// # Errors
    /// Not even the minimum capacity can be allocated.
    pub(super) fn new(entries: u64, capacity: usize) -> Result<Self, SnapshotError> {
        let entries = usize::try_from(entries).unwrap_or(usize::MAX);
        Self::with_capacity(entries.max(MIN_CAPACITY).min(capacity))
    }

    fn with_capacity(mut capacity: usize) -> Result<Self, SnapshotError> {
        let mut changes = Vec::new();
        while changes.try_reserve_exact(capacity).is_err() {
            if capacity <= MIN_CAPACITY {
                return Err(SnapshotError::Memory);
            }
            // Use less memory at the cost of more passes.
            capacity = (capacity / 2).max(MIN_CAPACITY);
        }
        let part = Partition { bits: 0, prefix: 0 };
        Ok(Self {
            digester: RandomState::new(),
            buffer: Mutex::new(ChangeBuffer {
                changes,
                capacity,
                part,
                others: Vec::new(),
            }),
        })
    }

    /// Returns a recorder for the changes of one section.
    pub(super) fn of_section(&self, section: usize) -> SectionChanges<'_> {
        SectionChanges {
            all: self,
            section: section as u64,
            batch: Vec::new(),
        }
    }

    fn buffer(&self) -> MutexGuard<'_, ChangeBuffer> {
        // A panic with the lock held ends the run anyway.
        self.buffer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks the live entries of the current partition. Returns true if another pass is needed.
    pub(super) fn finish_pass(&mut self, live: &mut LiveEntries) -> bool {
        let buffer = self.buffer.get_mut();
        let buffer = buffer.unwrap_or_else(PoisonError::into_inner);
        buffer.keep_last();
        for change in buffer.changes.drain(..) {
            if change & 1 == 1 {
                live.add(LAST_POSITION - ((change >> 1) as u64 & LAST_POSITION));
            }
        }
        let next = buffer.others.pop();
        buffer.part = next.unwrap_or(buffer.part);
        next.is_some()
    }
}

/// Records the changes of one section, and flushes the remainder on drop.
pub(super) struct SectionChanges<'a> {
    all: &'a Changes,
    section: u64,
    batch: Vec<Change>,
}

impl SectionChanges<'_> {
    /// Records the section's entry `number`.
    #[inline]
    pub(super) fn record(&mut self, number: u64, key: &[u8], is_tombstone: bool) {
        let mut hasher = self.all.digester.build_hasher();
        hasher.write(key);
        let digest = u128::from(hasher.finish()) << 24 | u128::from(crc32c::crc32c(key) >> 8);
        let position = LAST_POSITION - (self.section << 32 | number);
        let change = digest << BELOW_DIGEST | u128::from(position << 1) | u128::from(!is_tombstone);
        self.batch.push(change);
        if self.batch.len() == BATCH {
            self.flush();
        }
    }

    fn flush(&mut self) {
        self.all.buffer().add(&self.batch);
        self.batch.clear();
    }
}

impl Drop for SectionChanges<'_> {
    fn drop(&mut self) {
        self.flush();
    }
}

impl ChangeBuffer {
    fn add(&mut self, batch: &[Change]) {
        for change in batch {
            if !self.part.includes(*change) {
                continue;
            }
            if self.changes.len() == self.capacity {
                self.shrink();
                if !self.part.includes(*change) {
                    continue;
                }
            }
            self.changes.push(*change);
        }
    }

    fn shrink(&mut self) {
        self.keep_last();
        // If a few keys had many changes, deduplicating has already freed enough.
        while self.changes.len() > self.capacity / 2 {
            let [part, other] = self.part.halves();
            self.part = part;
            self.others.push(other);
            self.changes.retain(|change| part.includes(*change));
        }
    }

    fn keep_last(&mut self) {
        sort(&mut self.changes);
        self.changes.dedup_by_key(|change| *change >> BELOW_DIGEST);
    }
}

impl Partition {
    fn includes(self, change: Change) -> bool {
        self.bits == 0 || change >> (Change::BITS - self.bits) == self.prefix
    }

    fn halves(self) -> [Self; 2] {
        [0, 1].map(|bit| Self {
            bits: self.bits + 1,
            prefix: self.prefix << 1 | bit,
        })
    }
}

/// Sorts the two halves in parallel.
fn sort(changes: &mut [Change]) {
    if changes.len() < 1 << 16 {
        changes.sort_unstable();
        return;
    }
    let (left, _, right) = changes.select_nth_unstable(changes.len() / 2);
    thread::scope(|scope| {
        scope.spawn(|| left.sort_unstable());
        right.sort_unstable();
    });
}

/// The set of entries that are the last change of a live key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LiveEntries {
    /// The index of each section's first entry in the whole bucket.
    starts: Vec<u64>,
    /// One bit per entry.
    bits: Vec<u64>,
    /// The number of live entries.
    pub(super) count: u64,
}

impl LiveEntries {
    /// Creates an empty set for sections with the given entry counts.
    ///
    /// # Errors
    /// The allocation fails.
    pub(super) fn of(sections: impl Iterator<Item = u64>) -> Result<Self, SnapshotError> {
        let mut found = Self::default();
        let mut entries = 0;
        for section in sections {
            found.starts.push(entries);
            entries += section;
        }
        let words = usize::try_from(entries.div_ceil(64)).map_err(|_| SnapshotError::Memory)?;
        let reserved = found.bits.try_reserve_exact(words);
        reserved.map_err(|_| SnapshotError::Memory)?;
        found.bits.resize(words, 0);
        Ok(found)
    }

    fn add(&mut self, position: u64) {
        self.count += 1;
        let start = self.starts.get((position >> 32) as usize).copied();
        let entry = start.unwrap_or_default() + (position & u64::from(u32::MAX));
        if let Some(word) = self.bits.get_mut((entry / 64) as usize) {
            *word |= 1 << (entry % 64);
        }
    }

    /// The index of a section's first entry in the whole bucket.
    pub(super) fn start(&self, section: usize) -> u64 {
        self.starts.get(section).copied().unwrap_or_default()
    }

    /// Returns true if the bucket's entry `number` is live.
    pub(super) fn contains(&self, number: u64) -> bool {
        let word = self.bits.get((number / 64) as usize);
        word.is_some_and(|word| word & 1 << (number % 64) != 0)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Holds for any capacity and any number of changes per key.
        #[test]
        fn the_last_changes_are_found_at_any_capacity(
            sections in proptest::collection::vec(
                proptest::collection::vec((0_u8..60, any::<bool>()), 0..80), 1..5,
            ),
            capacity in 2_usize..200,
        ) {
            let mut expected = BTreeMap::new();
            for (number, (key, is_tombstone)) in sections.iter().flatten().enumerate() {
                expected.insert(*key, (number as u64, *is_tombstone));
            }
            let mut expected: Vec<u64> = expected
                .into_values()
                .filter_map(|(number, is_tombstone)| (!is_tombstone).then_some(number))
                .collect();
            expected.sort_unstable();

            let mut changes = Changes::with_capacity(capacity).unwrap();
            let lengths = sections.iter().map(|section| section.len() as u64);
            let mut live = LiveEntries::of(lengths).unwrap();
            loop {
                // Sections don't arrive in file order.
                for (number, section) in sections.iter().enumerate().rev() {
                    let mut buffer = changes.of_section(number);
                    for (entry, (key, is_tombstone)) in section.iter().enumerate() {
                        buffer.record(entry as u64, &[*key], *is_tombstone);
                    }
                }
                if !changes.finish_pass(&mut live) {
                    break;
                }
            }
            let entries = sections.iter().flatten().count() as u64;
            let found: Vec<u64> = (0..entries).filter(|number| live.contains(*number)).collect();
            prop_assert_eq!(live.count, found.len() as u64);
            prop_assert_eq!(found, expected);
        }
    }
}
