//! Scans the `key` bucket for its entry count, revisions, HashKV and live keys.
//!
//! The hash is what a running member returns for `Maintenance/HashKV` (etcd's
//! `server/storage/mvcc/{hash,kvstore,index}.go`): the CRC-32C of the name `key` and of the
//! bucket's keys and values up to a revision. Entries at or before the compaction revision count
//! only if they are live at the hashed revision.
//!
//! Sections of the bucket are read in parallel and their checksums combined. Which entries are live
//! is only known at the end, so entries before the compaction are read a second time if any of them
//! has since been overwritten or deleted.

use std::collections::HashSet;

use super::encrypted_values::ENCRYPTED;
use super::error::SnapshotError;
use super::history::DataOrigin;
use super::live_keys::{CAPACITY, Changes, LiveEntries, SectionChanges};
use super::meta_bucket::MetaBucket;
use super::progress::SharedProgress;
use super::sections::read_in_parallel;
use super::status::{change_of, revision_of};
use crate::datadir::Checksum;
use crate::datadir::bolt::{Bucket, Entries, Image, PageSet, ReadAt};
use crate::datadir::schema::{BucketName, KeyValueRef, RevisionKey};

/// The size of the smallest entry, including its slot in the page's element table.
const SMALLEST_ENTRY: u64 = 40;

/// What a scan computes.
pub(super) struct KeyScan<'a> {
    /// The compaction revision; `None` if never compacted.
    pub(super) compacted: Option<i64>,
    /// The revision at which the hash and the live keys are computed; `None` for the latest.
    pub(super) until: Option<i64>,
    /// Whether to compute the hash.
    pub(super) hash: bool,
    /// Whether to count live keys even if nothing else needs them.
    pub(super) count_live: bool,
    /// The revision of an entry that a restore appends, with the key "" and no value.
    pub(super) added: Option<i64>,
    /// The existing leases, if entries are to be validated: their revision fields must be
    /// consistent, and live keys may only be attached to these leases.
    pub(super) known_leases: Option<&'a HashSet<i64>>,
    /// How many changes are held in memory while finding the live keys: [`CAPACITY`].
    pub(super) capacity: usize,
    pub(super) progress: &'a SharedProgress<'a>,
}

/// The result of a scan.
pub(super) struct KeyStats {
    /// The number of entries.
    pub(super) entries: u64,
    /// The last stored revision; 0 if there is none.
    pub(super) last: i64,
    /// The checksum of all keys and values.
    pub(super) content: Checksum,
    /// The HashKV; meaningless unless it was requested.
    pub(super) hash: u32,
    /// The live keys, if they had to be determined.
    pub(super) live: Option<LiveEntries>,
    /// Live keys whose lease is missing.
    pub(super) orphans: Orphans,
    /// True if Kubernetes has encrypted a value, whether or not it is live.
    pub(super) has_encrypted_values: bool,
    pub(super) origin: DataOrigin,
    /// True if a restore has bumped the revision. That leaves an entry with an empty value, which a
    /// server counts as the key "" but never returns.
    has_bump_entry: bool,
}

impl KeyStats {
    /// The number of keys that a client sees, if they were counted.
    pub(super) fn live_keys(&self) -> Option<u64> {
        let count = self.live.as_ref()?.count;
        Some(count.saturating_sub(u64::from(self.has_bump_entry)))
    }
}

/// Live keys whose lease is missing, in file order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Orphans {
    /// The lease id and entry offset of the first few.
    pub(super) first: Vec<(i64, u64)>,
    /// The total number.
    pub(super) count: u64,
}

/// The most orphans that are listed individually.
const MAX_LISTED_ORPHANS: usize = 100;

impl<'a> KeyScan<'a> {
    /// Creates a scan that computes the hash and counts the live keys at the latest revision.
    pub(super) fn hashing(meta: &MetaBucket, progress: &'a SharedProgress<'a>) -> Self {
        Self {
            compacted: meta.compacted(),
            until: None,
            hash: true,
            count_live: true,
            added: None,
            known_leases: None,
            capacity: CAPACITY,
            progress,
        }
    }

    /// Reads the bucket. Also returns `reached` with the bucket's pages added.
    ///
    /// # Errors
    /// The source fails, a section is damaged, or the scan is cancelled.
    pub(super) fn read<R: ReadAt + Sync>(
        &self,
        image: &Image<R>,
        bucket: &Bucket,
        reached: PageSet,
    ) -> Result<(KeyStats, PageSet), SnapshotError> {
        let needs_live = self.count_live || (self.hash && self.compacted.is_some());
        let changes = if needs_live {
            Some(Changes::new(
                image.image_bytes() / SMALLEST_ENTRY,
                self.capacity,
            )?)
        } else {
            None
        };
        let read = |number: usize, entries: &mut Entries<'_, R>| {
            let recorder = changes.as_ref().map(|changes| changes.of_section(number));
            self.section(entries, recorder)
        };
        let (mut sections, reached) = read_in_parallel(image, bucket, reached, read)?;
        if changes.is_none() && sections.iter().any(|section| section.has_orphans) {
            // We need to know whether that key is live after all.
            let thorough = Self {
                count_live: true,
                ..*self
            };
            let (keys, _) = thorough.read(image, bucket, image.page_set())?;
            return Ok((keys, reached));
        }
        if let Some(main) = self.added {
            sections.push(Section::added(main));
        }
        let live = match changes {
            Some(changes) => Some(self.live(image, bucket, &sections, changes)?),
            None => None,
        };
        let second = match &live {
            Some(live) => self.second_pass(image, bucket, &sections, live)?,
            None => Vec::new(),
        };
        Ok((self.join(&sections, live, second), reached))
    }

    /// Finds the live entries. `changes` already holds those of the first partition.
    fn live<R: ReadAt + Sync>(
        &self,
        image: &Image<R>,
        bucket: &Bucket,
        sections: &[Section],
        mut changes: Changes,
    ) -> Result<LiveEntries, SnapshotError> {
        let mut live = LiveEntries::of(sections.iter().map(|section| section.entries))?;
        loop {
            if self.added.is_some() {
                let mut added = changes.of_section(sections.len() - 1);
                added.record(0, b"", false);
            }
            if !changes.finish_pass(&mut live) {
                return Ok(live);
            }
            let changes = &changes;
            let note = |number: usize, entries: &mut Entries<'_, R>| {
                let mut recorder = changes.of_section(number);
                let mut cancel_check = self.progress.cancel_check();
                let mut number = 0;
                while let Some(entry) = entries.next()? {
                    if !cancel_check.add(entry.key_and_value.len()) {
                        return Err(SnapshotError::Interrupted);
                    }
                    let revision = revision_of(&entry)?;
                    if !self.is_later(revision) {
                        recorder.record(number, change_of(&entry)?.key, revision.is_tombstone);
                    }
                    number += 1;
                }
                Ok::<_, SnapshotError>(())
            };
            read_in_parallel(image, bucket, image.page_set(), note)?;
        }
    }

    fn section<R: ReadAt>(
        &self,
        entries: &mut Entries<'_, R>,
        mut recorder: Option<SectionChanges<'_>>,
    ) -> Result<Section, SnapshotError> {
        let mut section = Section::default();
        let mut meter = self.progress.for_thread();
        entries.begin_checksum();
        while let Some(entry) = entries.next()? {
            let revision = revision_of(&entry)?;
            let change = change_of(&entry)?;
            if self.known_leases.is_some() && !revision.is_tombstone {
                // A revision bump leaves an empty entry.
                if !entry.value.is_empty() {
                    let checked = change.check_at(revision);
                    checked.map_err(|reason| SnapshotError::entry(&entry, reason.into()))?;
                }
                section.has_orphans |= self.is_orphan(&change);
            }
            section.has_bump_entry |=
                entry.value.is_empty() && !revision.is_tombstone && !self.is_later(revision);
            section.has_encrypted_values |= change.value.starts_with(ENCRYPTED);
            section.origin.note(revision, &change);
            if let Some(recorder) = recorder.as_mut().filter(|_| !self.is_later(revision)) {
                recorder.record(section.entries, change.key, revision.is_tombstone);
            }
            if !meter.add(entry.key_and_value.len()) {
                return Err(SnapshotError::Interrupted);
            }
            let age = self.age(revision);
            if age != section.age {
                section.switch_age(age, entries.take_checksum_before_last());
            }
            section.add(revision)?;
        }
        section.switch_age(Age::Recent, entries.take_checksum());
        Ok(section)
    }

    /// Rereads the entries before the compaction if any are no longer live, and finds orphans.
    fn second_pass<R: ReadAt + Sync>(
        &self,
        image: &Image<R>,
        bucket: &Bucket,
        sections: &[Section],
        live: &LiveEntries,
    ) -> Result<Vec<SecondPass>, SnapshotError> {
        let is_all_live = |(number, section): (usize, &Section)| {
            let start = live.start(number);
            let old = start..start + section.old_entries;
            let alive = old.filter(|entry| live.contains(*entry)).count();
            !self.hash || alive as u64 + section.tombstones == section.old_entries
        };
        let all_live: Vec<bool> = sections.iter().enumerate().map(is_all_live).collect();
        let read = |number: usize, entries: &mut Entries<'_, R>| {
            let is_all_live = all_live.get(number).is_none_or(|is_all_live| *is_all_live);
            match sections.get(number) {
                Some(section) if section.has_orphans || !is_all_live => {
                    let start = live.start(number);
                    self.second(entries, section, |entry| live.contains(start + entry))
                }
                _ => Ok(SecondPass::default()),
            }
        };
        let has_orphans = sections.iter().any(|section| section.has_orphans);
        let mut found = if has_orphans || all_live.contains(&false) {
            read_in_parallel(image, bucket, image.page_set(), read)?.0
        } else {
            Vec::new()
        };
        found.resize_with(sections.len(), SecondPass::default);
        let whole = all_live.iter().zip(sections).zip(&mut found);
        for ((_, section), second) in whole.filter(|((is_all_live, _), _)| **is_all_live) {
            second.kept = section.old;
        }
        Ok(found)
    }

    fn second<R: ReadAt>(
        &self,
        entries: &mut Entries<'_, R>,
        section: &Section,
        is_alive: impl Fn(u64) -> bool,
    ) -> Result<SecondPass, SnapshotError> {
        let mut second = SecondPass::default();
        let mut cancel_check = self.progress.cancel_check();
        let mut number = 0;
        while let Some(entry) = entries.next()? {
            if !cancel_check.add(entry.key_and_value.len()) {
                return Err(SnapshotError::Interrupted);
            }
            if number >= section.old_entries && !section.has_orphans {
                break;
            }
            number += 1;
            if !is_alive(number - 1) {
                continue;
            }
            if number <= section.old_entries {
                second.kept.add(entry.key_and_value);
            }
            if section.has_orphans {
                let change = change_of(&entry)?;
                if self.is_orphan(&change) {
                    second.orphans.add(change.lease, entry.offset);
                }
            }
        }
        Ok(second)
    }

    fn join(
        &self,
        sections: &[Section],
        live: Option<LiveEntries>,
        second: Vec<SecondPass>,
    ) -> KeyStats {
        let mut keys = KeyStats {
            entries: 0,
            last: 0,
            content: Checksum::default(),
            hash: 0,
            live,
            orphans: Orphans::default(),
            has_bump_entry: self.added.is_some()
                || sections.iter().any(|section| section.has_bump_entry),
            has_encrypted_values: sections.iter().any(|section| section.has_encrypted_values),
            origin: DataOrigin::default(),
        };
        // etcd skips nothing where nothing is alive.
        let keeps_all = keys.live.as_ref().is_none_or(|live| live.count == 0);
        let mut hash = Checksum::default();
        hash.add(BucketName::Key.as_bytes());
        let mut recent = Checksum::default();
        let mut second = second.into_iter();
        for section in sections {
            keys.entries += section.entries;
            keys.last = keys.last.max(section.last);
            keys.content.append(section.content);
            keys.origin.append(&section.origin);
            let second = second.next().unwrap_or_default();
            hash.append(if keeps_all { section.old } else { second.kept });
            recent.append(section.recent);
            keys.orphans.append(second.orphans);
        }
        hash.append(recent);
        keys.hash = hash.crc;
        keys
    }

    fn is_orphan(&self, change: &KeyValueRef<'_>) -> bool {
        let leases = self.known_leases.filter(|_| change.lease != 0);
        leases.is_some_and(|leases| !leases.contains(&change.lease))
    }

    fn is_later(&self, revision: RevisionKey) -> bool {
        self.until.is_some_and(|until| revision.main > until)
    }

    fn age(&self, revision: RevisionKey) -> Age {
        match self.compacted {
            _ if self.is_later(revision) => Age::Later,
            Some(compacted) if revision.main == compacted && revision.is_tombstone => {
                Age::CompactionTombstone
            }
            Some(compacted) if revision.main <= compacted => Age::Old,
            _ => Age::Recent,
        }
    }
}

/// An entry's position relative to the compaction and the requested revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Age {
    /// At or before the compaction.
    #[default]
    Old,
    /// A tombstone at the compaction revision. It may survive, but is left out of the hash.
    CompactionTombstone,
    /// After the compaction.
    Recent,
    /// After the requested revision.
    Later,
}

/// The result of scanning one section.
#[derive(Default)]
struct Section {
    entries: u64,
    last: i64,
    content: Checksum,
    /// The checksum of the entries up to the compaction.
    old: Checksum,
    /// The number of those entries, and how many are tombstones at the compaction revision.
    old_entries: u64,
    tombstones: u64,
    recent: Checksum,
    /// True if a change refers to a missing lease, whether or not its key is live.
    has_orphans: bool,
    has_encrypted_values: bool,
    has_bump_entry: bool,
    origin: DataOrigin,
    /// The age of the most recent entries, which are in none of the checksums yet.
    age: Age,
}

impl Section {
    /// A section with the one entry that a restore adds at `main`, where the server then compacts.
    fn added(main: i64) -> Self {
        let revision = RevisionKey {
            main,
            sub: 0,
            is_tombstone: false,
        };
        let mut old = Checksum::default();
        old.add(&revision.encode());
        Self {
            entries: 1,
            last: main,
            content: old,
            old,
            old_entries: 1,
            ..Self::default()
        }
    }

    /// Counts the next entry, whose age is `self.age`.
    fn add(&mut self, revision: RevisionKey) -> Result<(), SnapshotError> {
        self.entries += 1;
        self.old_entries += u64::from(matches!(self.age, Age::Old | Age::CompactionTombstone));
        self.tombstones += u64::from(self.age == Age::CompactionTombstone);
        self.last = revision.main;
        if self.entries > u64::from(u32::MAX) {
            Err(SnapshotError::TooManyEntries)
        } else {
            Ok(())
        }
    }

    /// Updates the checksums before entries of another age begin. `piece` covers the entries since
    /// the previous call.
    fn switch_age(&mut self, age: Age, piece: Checksum) {
        self.content.append(piece);
        match self.age {
            Age::Old => self.old.append(piece),
            Age::Recent => self.recent.append(piece),
            Age::CompactionTombstone | Age::Later => {}
        }
        self.age = age;
    }
}

/// The result of rereading a section once the live entries are known.
#[derive(Clone, Default)]
struct SecondPass {
    /// The checksum of the old entries that are still live.
    kept: Checksum,
    orphans: Orphans,
}

impl Orphans {
    fn add(&mut self, lease: i64, offset: u64) {
        self.count += 1;
        if self.first.len() < MAX_LISTED_ORPHANS {
            self.first.push((lease, offset));
        }
    }

    fn append(&mut self, next: Self) {
        self.count += next.count;
        let remaining = MAX_LISTED_ORPHANS - self.first.len().min(MAX_LISTED_ORPHANS);
        self.first.extend(next.first.into_iter().take(remaining));
    }
}

#[cfg(test)]
mod tests;
