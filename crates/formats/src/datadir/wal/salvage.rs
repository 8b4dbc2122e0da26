//! Reads everything that is intact in a log that may be damaged anywhere.
//!
//! A record's checksum continues that of the record before it, so the records after a damaged one
//! can be verified again once two frames in a row are found.
//!
//! Invariant: a [`Fragment`] is a piece of the log as it really was at some moment. No fragment
//! spans damage, because the lost records may have overwritten entries.

use prost::Message;

use super::identity::{Metadata, Record, WalIdentity};
use super::reader::LogEnd;
use super::record::Kind;
use super::segment::SEGMENT_BYTES;

/// Bytes of a frame's length field, and the alignment of frames.
const FIELD: usize = 8;

/// The unit that a disk writes atomically (etcd's `minSectorSize`).
const SECTOR: usize = 512;

/// The most that a record's type, checksum and data length take.
const HEADER_BYTES: usize = 16;

/// The offset of a segment's second record, after the checksum record.
const METADATA_OFFSET: usize = 16;

/// An intact raft entry. Its payload stays in the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoggedEntry {
    /// Its raft term.
    pub term: u64,
    /// What it does.
    pub effect: Effect,
    /// Which of the scanned segments holds it, counted from 0.
    pub segment: usize,
    /// Where its payload starts in that segment.
    pub offset: usize,
    /// Bytes of its payload.
    pub length: usize,
}

/// What an entry does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Effect {
    /// A request to the state machine, with the CRC-32C of its payload.
    Request(u32),
    /// Adds or promotes this voter.
    AddVoter(u64),
    /// Removes this member.
    Remove(u64),
    /// Another membership change: a new learner, or new peer URLs.
    #[default]
    Other,
}

/// Consecutive entries; never empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fragment {
    /// Index of the first one.
    pub first: u64,
    pub entries: Vec<LoggedEntry>,
    /// Up to this index the member's log was known to be committed.
    pub commit: u64,
}

impl Fragment {
    /// Index of the last entry.
    pub fn last(&self) -> u64 {
        self.first + self.entries.len() as u64 - 1
    }

    /// The entry with this index.
    pub fn get(&self, index: u64) -> Option<&LoggedEntry> {
        let position = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.entries.get(position)
    }

    /// Term and index of the last entry.
    pub fn end(&self) -> LogEnd {
        LogEnd {
            term: self.entries.last().map_or(0, |entry| entry.term),
            index: self.last(),
        }
    }
}

/// Where a log is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damage {
    /// Which of the scanned segments, counted from 0.
    pub segment: usize,
    /// The byte in it.
    pub offset: usize,
    /// What is wrong there.
    pub reason: &'static str,
}

/// What is left of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Log {
    /// The member and cluster that it belongs to.
    pub identity: Option<WalIdentity>,
    /// The intact entries, in the order in which they were written.
    pub fragments: Vec<Fragment>,
    /// The last intact entry, or the snapshot that replaced all entries.
    pub end: LogEnd,
    /// True if no synced entry can have followed [`Log::end`].
    pub is_end_known: bool,
    /// The highest index known to be committed.
    pub commit: u64,
    /// The first damage. A torn end does not count as damage.
    pub damage: Option<Damage>,
    /// True if the last write was interrupted. It was never synced, so nobody relied on it.
    pub is_torn: bool,
    /// True if the cluster had no data before entry 1. A restored cluster had.
    pub starts_empty: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Entry {
    #[prost(uint64, tag = "1")]
    kind: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "vec", tag = "4")]
    data: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct ConfChange {
    #[prost(uint64, tag = "2")]
    kind: u64,
    #[prost(uint64, tag = "3")]
    node_id: u64,
}

/// A snapshot record.
#[derive(Clone, PartialEq, Message)]
struct Mark {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
}

/// Reads the segments of one log, oldest first.
#[derive(Debug, Default)]
pub struct Salvage {
    log: Log,
    segment: usize,
    /// The checksum at the end of the previous segment.
    crc: Option<u32>,
    /// True while the next entry continues the last fragment.
    is_open: bool,
    /// True once the records so far can't prove that the cluster started empty.
    may_be_restored: bool,
}

impl Salvage {
    /// Reads the next segment, which is the whole file.
    pub fn segment(&mut self, bytes: &[u8], is_last: bool) {
        let used = used_bytes(bytes);
        // Where the next frame is expected, and the checksum that it must continue.
        let mut chain = None;
        let (mut offset, mut verified_end) = (0, 0);
        while offset < used {
            if let Some((record, end)) = frame(bytes, offset) {
                let previous = chain.filter(|(at, _)| *at == offset).map(|(_, crc)| crc);
                let next = end.next_multiple_of(FIELD);
                chain = Some((next, record.crc));
                if self
                    .accept_record(&record, offset, previous, &bytes[..end])
                    .is_some()
                {
                    (offset, verified_end) = (next, next);
                    continue;
                }
            }
            if is_last && offset == verified_end && offset > 0 && is_torn(bytes, offset, used) {
                self.log.is_torn = true;
                break;
            }
            self.damaged(offset, "a record is damaged");
            // The length may be what is damaged, so it is not used to skip the record.
            offset += FIELD;
        }
        self.crc = chain.map(|(_, crc)| crc);
        if verified_end == 0 {
            self.damaged(0, "the file holds no record");
        }
        // etcd starts the next segment as soon as one is full.
        if is_last && verified_end as u64 >= SEGMENT_BYTES {
            self.damaged(verified_end, "the next file is missing");
        }
        self.segment += 1;
    }

    /// Records that the segment read last is shorter than etcd allocated it.
    pub fn truncated(&mut self, length: usize) {
        self.segment = self.segment.saturating_sub(1);
        self.damaged(length, "the file is truncated");
        self.segment += 1;
    }

    /// Returns what was found.
    pub fn finish(self) -> Log {
        self.log
    }

    fn damaged(&mut self, offset: usize, reason: &'static str) {
        self.log.damage.get_or_insert(Damage {
            segment: self.segment,
            offset,
            reason,
        });
        (self.is_open, self.log.is_end_known) = (false, false);
        self.may_be_restored = true;
    }

    /// Accepts a record that ends where `bytes` end; `None` if it is damaged. The checksum does not
    /// cover the record's type, so the contents must fit the type.
    fn accept_record(
        &mut self,
        record: &Record,
        offset: usize,
        previous: Option<u32>,
        bytes: &[u8],
    ) -> Option<()> {
        let kind = Kind::of(record.kind)?;
        let data = record.data.as_deref().unwrap_or_default();
        if offset == 0 && kind == Kind::Crc {
            if self.crc.is_some_and(|crc| crc != record.crc) {
                self.damaged(0, "the records before this file are missing");
            }
            return Some(());
        }
        let is_in_place = (kind == Kind::Metadata) == (offset == METADATA_OFFSET);
        if !is_in_place || crc32c::crc32c_append(previous?, data) != record.crc {
            return None;
        }
        match kind {
            Kind::Crc => None,
            Kind::Entry => self.entry(&Entry::decode(data).ok()?, offset, bytes),
            Kind::HardState => self.hard_state(&Entry::decode(data).ok()?),
            Kind::Snapshot => self.snapshot(&Mark::decode(data).ok()?),
            Kind::Metadata => {
                let found = Metadata::decode(data).ok()?;
                let identity = WalIdentity {
                    member_id: found.node_id,
                    cluster_id: found.cluster_id,
                };
                (*self.log.identity.get_or_insert(identity) == identity).then_some(())
            }
        }
    }

    fn entry(&mut self, entry: &Entry, offset: usize, bytes: &[u8]) -> Option<()> {
        let is_plausible = entry.term > 0 && (1..u64::MAX / 2).contains(&entry.index);
        (is_plausible && bytes.ends_with(&entry.data)).then_some(())?;
        let effect = match entry.kind {
            0 => Effect::Request(crc32c::crc32c(&entry.data)),
            1 if !entry.data.is_empty() => match ConfChange::decode(&entry.data[..]).ok()? {
                ConfChange { kind: 0, node_id } => Effect::AddVoter(node_id),
                ConfChange { kind: 1, node_id } => Effect::Remove(node_id),
                _ => Effect::Other,
            },
            _ => return None,
        };
        if self.is_open && entry.index > self.log.end.index + 1 {
            self.damaged(offset, "an entry is missing");
        }
        let open = self.log.fragments.last().filter(|_| self.is_open);
        if open.is_none_or(|fragment| entry.index < fragment.first) {
            self.log.fragments.push(Fragment {
                first: entry.index,
                entries: Vec::new(),
                commit: self.log.commit,
            });
        }
        let fragment = self.log.fragments.last_mut()?;
        // A new leader overwrites entries that were not committed.
        let kept = usize::try_from(entry.index - fragment.first).ok()?;
        fragment.entries.truncate(kept);
        fragment.entries.push(LoggedEntry {
            term: entry.term,
            effect,
            segment: self.segment,
            offset: bytes.len() - entry.data.len(),
            length: entry.data.len(),
        });
        self.log.end = fragment.end();
        // A restore writes its snapshot record before the first election.
        self.log.starts_empty |= fragment.first == 1 && entry.term > 1 && !self.may_be_restored;
        (self.is_open, self.log.is_end_known) = (true, true);
        Some(())
    }

    /// A hard state has an entry's first three fields: term, vote and commit index.
    fn hard_state(&mut self, state: &Entry) -> Option<()> {
        let (term, commit) = (state.kind, state.index);
        (term > 0 && state.data.is_empty()).then_some(())?;
        self.log.commit = self.log.commit.max(commit);
        // A higher index belongs to a snapshot, which replaces these entries.
        if let Some(fragment) = self.log.fragments.last_mut()
            && self.is_open
            && commit <= fragment.last()
        {
            fragment.commit = fragment.commit.max(commit);
        }
        Some(())
    }

    fn snapshot(&mut self, mark: &Mark) -> Option<()> {
        ((mark.index == 0) == (mark.term == 0)).then_some(())?;
        self.may_be_restored |= mark.term == 1;
        self.log.commit = self.log.commit.max(mark.index);
        let last = self.log.fragments.last().filter(|_| self.is_open);
        let logged = last.and_then(|fragment| fragment.get(mark.index));
        // A snapshot from the leader replaces the log; the member's own changes nothing.
        if mark.index > self.log.end.index || logged.is_some_and(|it| it.term != mark.term) {
            (self.is_open, self.log.is_end_known) = (false, self.log.damage.is_none());
            self.log.end = LogEnd {
                term: mark.term,
                index: mark.index,
            };
        }
        Some(())
    }
}

/// The length without the zeros at the end, which are most of a preallocated segment.
pub fn used_bytes(bytes: &[u8]) -> usize {
    const ZEROS: [u8; 4096] = [0; 4096];
    let mut end = bytes.len();
    while end >= ZEROS.len() && bytes[end - ZEROS.len()..end] == ZEROS {
        end -= ZEROS.len();
    }
    let last = bytes[..end].iter().rposition(|byte| *byte != 0);
    last.map_or(0, |position| position + 1)
}

/// The length of the record in the frame at `offset`, if its length field is well formed.
fn record_length(bytes: &[u8], offset: usize) -> Option<usize> {
    let field = u64::from_le_bytes(bytes.get(offset..offset + FIELD)?.try_into().ok()?);
    let length = field & 0x00ff_ffff_ffff_ffff;
    let padding = length.wrapping_neg() % FIELD as u64;
    let head = if padding == 0 { 0 } else { 0x80 | padding };
    (length > 0 && field >> 56 == head).then_some(usize::try_from(length).ok()?)
}

/// The record in the frame at `offset`, and where it ends.
fn frame(bytes: &[u8], offset: usize) -> Option<(Record, usize)> {
    let end = (offset + FIELD).checked_add(record_length(bytes, offset)?)?;
    let record = Record::decode(bytes.get(offset + FIELD..end)?).ok()?;
    Some((record, end))
}

/// True if the frame at `offset` was written up to a sector boundary, and nothing after that.
///
/// This is stricter than etcd's `isTornEntry`, which also accepts a zeroed sector with records
/// behind it, and a length that was damaged so that the record reaches into the zeros.
fn is_torn(bytes: &[u8], offset: usize, used: usize) -> bool {
    let Some(length) = record_length(bytes, offset) else {
        return false;
    };
    let (start, written) = (offset + FIELD, used.next_multiple_of(SECTOR));
    if written >= start.saturating_add(length) {
        return false;
    }
    let stated = || {
        let record = bytes.get(start..)?;
        let mut rest = record;
        let mut data_length = 0;
        // Three keys, each followed by a number: type, checksum, length of the data.
        for _ in 0..6 {
            data_length = prost::encoding::decode_varint(&mut rest).ok()?;
        }
        data_length.checked_add((record.len() - rest.len()) as u64)
    };
    written < start + HEADER_BYTES || stated() == Some(length as u64)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::record::Encoder;
    use super::*;
    use crate::datadir::protobuf::{put_bytes, put_number};

    const RESTORED: &[u8] =
        include_bytes!("../../../../../tests/data/restores/restore-3.5.wal.head");

    fn numbers(fields: &[u64]) -> Vec<u8> {
        let mut message = Vec::new();
        for (field, number) in (1..).zip(fields) {
            put_number(&mut message, field, *number);
        }
        message
    }

    fn entry(log: &mut Encoder, term: u64, index: u64) {
        let mut entry = numbers(&[0, term, index]);
        put_bytes(&mut entry, 4, format!("{index:x>200}").as_bytes());
        log.put(Kind::Entry, &entry);
        log.put(Kind::HardState, &numbers(&[term, 77, index - 1]));
    }

    /// A log with the entries 1 to `count` in term 2.
    fn log(count: u64) -> Encoder {
        let mut log = Encoder::default();
        log.crc();
        log.put(Kind::Metadata, &numbers(&[77, 99]));
        log.put(Kind::Snapshot, &numbers(&[0, 0]));
        (1..=count).for_each(|index| entry(&mut log, 2, index));
        log
    }

    fn scan(bytes: &[u8]) -> Log {
        let mut salvage = Salvage::default();
        salvage.segment(&[bytes, &[0; 8192]].concat(), true);
        salvage.finish()
    }

    fn spans(log: &Log) -> Vec<(u64, u64)> {
        let fragments = log.fragments.iter();
        fragments.map(|it| (it.first, it.last())).collect()
    }

    #[test]
    fn entries_after_damage_are_found() {
        let mut bytes = log(20).into_bytes();
        let whole = scan(&bytes);
        assert!(whole.starts_empty && whole.is_end_known && whole.damage.is_none());
        let tenth = whole.fragments[0].get(10).unwrap();
        assert!(bytes[..tenth.offset + tenth.length].ends_with(b"x10"));
        bytes[tenth.offset] ^= 1;
        let damaged = scan(&bytes);
        assert_eq!(spans(&damaged), [(1, 9), (11, 20)]);
        assert!(damaged.damage.is_some() && damaged.is_end_known && !damaged.is_torn);
        assert_eq!(damaged.end, whole.end);
    }

    #[test]
    fn no_flipped_bit_hides_the_last_entry_or_invents_one() {
        let bytes = log(4).into_bytes();
        let whole = scan(&bytes);
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let found = scan(&flipped);
            assert!(!found.is_end_known || found.end == whole.end, "bit {bit}");
            for fragment in &found.fragments {
                for index in fragment.first..=fragment.last() {
                    let expected = whole.fragments[0].get(index);
                    assert_eq!(fragment.get(index), expected, "bit {bit}");
                }
            }
        }
    }

    #[test]
    fn a_torn_end_is_not_damage_but_a_zeroed_sector_in_the_middle_is() {
        let bytes = log(20).into_bytes();
        let torn = scan(&bytes[..3 * SECTOR]);
        assert!(torn.is_torn && torn.is_end_known && torn.damage.is_none());
        let mut holed = bytes;
        holed[3 * SECTOR..4 * SECTOR].fill(0);
        let holed = scan(&holed);
        assert!(!holed.is_torn && holed.damage.is_some());
        assert_eq!((holed.fragments.len(), holed.end.index), (2, 20));
    }

    #[test]
    fn a_snapshot_from_the_leader_is_the_end_and_commits_no_old_entry() {
        let mut log = log(5);
        log.put(Kind::Snapshot, &numbers(&[5600, 3]));
        log.put(Kind::HardState, &numbers(&[3, 0, 5600]));
        let found = scan(&log.into_bytes());
        assert_eq!((found.end.term, found.end.index), (3, 5600));
        assert_eq!((found.fragments[0].commit, found.damage), (4, None));
    }

    #[test]
    fn a_new_leader_overwrites_the_tail() {
        let mut log = log(5);
        entry(&mut log, 3, 5);
        let found = scan(&log.into_bytes());
        assert_eq!((spans(&found), found.end.term), (vec![(1, 5)], 3));
    }

    #[test]
    fn a_missing_segment_is_damage() {
        let mut salvage = Salvage::default();
        salvage.segment(&log(5).into_bytes(), false);
        let mut later = Encoder::after(1234);
        later.crc();
        later.put(Kind::Metadata, &numbers(&[77, 99]));
        entry(&mut later, 2, 6);
        salvage.segment(&later.into_bytes(), true);
        let found = salvage.finish();
        assert_eq!(spans(&found), [(1, 5), (6, 6)]);
        assert_eq!(found.damage.map(|damage| damage.segment), Some(1));
    }

    #[test]
    fn a_restored_cluster_did_not_start_empty() {
        let mut crc = 0;
        let mut offset = 0;
        while let Some((record, end)) = frame(RESTORED, offset) {
            (crc, offset) = (record.crc, end.next_multiple_of(FIELD));
        }
        let mut more = Encoder::after(crc);
        entry(&mut more, 2, 4);
        let bytes = [RESTORED, &more.into_bytes()].concat();
        assert_eq!(spans(&scan(&bytes)), [(1, 4)]);
        for position in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[position] ^= 4;
            assert!(!scan(&damaged).starts_empty, "byte {position}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(at in 0..900usize, noise: Vec<u8>) {
            let mut bytes = log(4).into_bytes();
            bytes.splice(at..at, noise);
            prop_assert!(scan(&bytes).end.index <= 4);
        }
    }
}
