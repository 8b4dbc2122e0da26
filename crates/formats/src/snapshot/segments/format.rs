//! The contents of a segment: consecutive revisions, as rows of the `key` bucket.
//!
//! Numbers are big-endian, and times are milliseconds since 1970. The layout is described in
//! `docs/reference/backups.md#stored-format`.

use std::collections::BTreeMap;
use std::io::{self, Read as _};

use etcdha_model::Sha256;
use jiff::Timestamp;
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::datadir::schema::{KeyValue, KeyValueError, KeyValueRef, RevisionKey};
use crate::snapshot::RecordedHash;
use crate::snapshot::packing::{Compression, PackOptions, Recipient, pack};

/// It begins with a zero, so that no value in a segment can make it look like a tar archive.
const MAGIC: &[u8] = b"\0etcdha segment\0";
const VERSION: u8 = 1;

/// The size limit of a segment, packed or not. One revision can be large: a range delete has a row
/// for each key.
pub const MAX_SEGMENT_BYTES: usize = 64 << 20;

/// This is several times as many as a follower puts into one segment.
const MAX_REVISIONS: u32 = 1 << 18;

/// A follower shares its host with etcd, so it uses the level that needs the least memory and time.
const COMPRESSION: Compression = Compression::Zstd(1);

/// A point in a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub revision: i64,
    /// The SHA-256 of that revision's rows. It is unknown if the revision has none, as in a new
    /// cluster, or if a compaction may have removed some.
    pub digest: Option<[u8; 32]>,
}

/// The time within which a revision was committed. Events have no time of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// When the follower last knew that it had every revision.
    pub since: Timestamp,
    /// When this one arrived.
    pub arrived: Timestamp,
}

/// What one revision has changed.
#[derive(Clone, PartialEq, Eq)]
pub struct Changes {
    pub revision: i64,
    /// The leases that its keys are attached to.
    pub leases: Vec<i64>,
    rows: Vec<u8>,
}

impl Changes {
    /// Groups the events of a watch by revision. Each is an `mvccpb.KeyValue`, with `true` for a
    /// delete.
    ///
    /// # Errors
    /// An event is not such a message.
    pub fn of_events(
        events: impl IntoIterator<Item = (bool, Vec<u8>)>,
    ) -> Result<Vec<Self>, KeyValueError> {
        let mut all: Vec<Self> = Vec::new();
        for (is_delete, event) in events {
            let parsed = KeyValueRef::parse(&event)?;
            let begun = all.pop_if(|last| last.revision == parsed.mod_revision);
            let mut changes = begun.unwrap_or(Self {
                revision: parsed.mod_revision,
                leases: Vec::new(),
                rows: Vec::new(),
            });
            if is_delete {
                // The event has a revision as well, but the row has only the key.
                let tombstone = KeyValue {
                    key: parsed.key.to_vec(),
                    ..KeyValue::default()
                };
                push_row(&mut changes.rows, true, &tombstone.encode_to_vec());
            } else {
                push_row(&mut changes.rows, false, &event);
                changes
                    .leases
                    .extend(Some(parsed.lease).filter(|id| *id != 0));
            }
            all.push(changes);
        }
        Ok(all)
    }

    pub fn digest(&self) -> [u8; 32] {
        Sha256::digest(&self.rows)
    }
}

pub(super) fn push_row(rows: &mut Vec<u8>, is_tombstone: bool, value: &[u8]) {
    rows.push(is_tombstone.into());
    push_count(rows, value.len());
    rows.extend_from_slice(value);
}

/// A count that does not fit makes the segment larger than any reader accepts.
fn push_count(bytes: &mut Vec<u8>, count: usize) {
    bytes.extend(u32::try_from(count).unwrap_or(u32::MAX).to_be_bytes());
}

/// A segment that is being filled.
pub struct SegmentWriter {
    after: Position,
    leases: BTreeMap<i64, i64>,
    hashes: Vec<RecordedHash>,
    count: u32,
    revisions: Vec<u8>,
    /// Where the rows of the last revision begin.
    last_rows: usize,
}

impl SegmentWriter {
    /// Begins the segment that follows a position.
    pub fn new(after: Position) -> Self {
        Self {
            after,
            leases: BTreeMap::new(),
            hashes: Vec::new(),
            count: 0,
            revisions: Vec::new(),
            last_rows: 0,
        }
    }

    /// The position that it follows.
    pub fn after(&self) -> Position {
        self.after
    }

    /// Its last revision, or the one that it follows.
    pub fn revision(&self) -> i64 {
        self.after.revision.saturating_add(self.count.into())
    }

    /// The position that the next segment follows.
    pub fn end(&self) -> Position {
        if self.count == 0 {
            return self.after;
        }
        Position {
            revision: self.revision(),
            digest: Some(Sha256::digest(&self.revisions[self.last_rows..])),
        }
    }

    /// The size of its revisions.
    pub fn bytes(&self) -> usize {
        self.revisions.len()
    }

    /// Returns the TTL that it has for a lease.
    pub fn lease(&self, id: i64) -> Option<i64> {
        self.leases.get(&id).copied()
    }

    /// Adds the next revision. `ttls` has the granted TTLs of its leases; one that is missing there
    /// is recorded as gone.
    pub fn push(&mut self, changes: &Changes, window: Window, ttls: &BTreeMap<i64, i64>) {
        for id in &changes.leases {
            self.leases.insert(*id, ttls.get(id).copied().unwrap_or(0));
        }
        for time in [window.since, window.arrived] {
            self.revisions.extend(time.as_millisecond().to_be_bytes());
        }
        push_count(&mut self.revisions, changes.rows.len());
        self.last_rows = self.revisions.len();
        self.revisions.extend_from_slice(&changes.rows);
        self.count += 1;
    }

    /// Records the HashKV that a member has returned for this or an earlier revision.
    pub fn push_hash(&mut self, hash: RecordedHash) {
        self.hashes.push(hash);
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        [self.header().as_slice(), &self.revisions].concat()
    }

    /// Returns all that comes before the revisions.
    fn header(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.push(VERSION);
        bytes.extend(self.after.revision.to_be_bytes());
        bytes.extend(self.after.digest.unwrap_or_default());
        push_count(&mut bytes, self.leases.len());
        for (id, ttl) in &self.leases {
            bytes.extend(id.to_be_bytes());
            bytes.extend(ttl.to_be_bytes());
        }
        push_count(&mut bytes, self.hashes.len());
        for hash in &self.hashes {
            bytes.extend(hash.revision.to_be_bytes());
            bytes.extend(hash.compact_revision.to_be_bytes());
            bytes.extend(hash.hash.to_be_bytes());
        }
        bytes.extend(self.count.to_be_bytes());
        bytes
    }

    /// Returns it as it is stored. It is always compressed, which also gives it a checksum.
    ///
    /// # Errors
    /// The compressor can't get its memory.
    pub fn pack(&self, recipients: &[Recipient]) -> io::Result<Vec<u8>> {
        let options = PackOptions {
            compression: Some(COMPRESSION),
            recipients: recipients.to_vec(),
        };
        let (header, mut packed) = (self.header(), Vec::new());
        let size = (header.len() + self.revisions.len()) as u64;
        let plain = header.as_slice().chain(self.revisions.as_slice());
        pack(plain, size, &mut packed, &options, || true)?;
        packed.shrink_to_fit();
        Ok(packed)
    }
}

/// Why bytes are not a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SegmentError {
    #[error("it is not a segment")]
    Foreign,
    #[error("it has version {0} of the format, which needs a newer etcdha")]
    Version(u8),
    #[error("it is truncated")]
    Truncated,
    #[error("it has {0}")]
    Invalid(&'static str),
}

/// A segment whose every row has been checked.
pub struct Segment<'a> {
    /// The position that it follows.
    pub after: Position,
    /// Each lease's id and its granted TTL, which is 0 if the lease was gone already.
    pub(super) leases: Vec<(i64, i64)>,
    pub(super) hashes: Vec<RecordedHash>,
    pub(super) revisions: Vec<StoredRevision<'a>>,
}

pub(super) struct StoredRevision<'a> {
    pub(super) number: i64,
    pub(super) window: Window,
    pub(super) rows: &'a [u8],
}

impl<'a> Segment<'a> {
    /// Reads an unpacked segment.
    ///
    /// # Errors
    /// It is not one that a follower could have written.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, SegmentError> {
        let mut reader = Reader(bytes.strip_prefix(MAGIC).ok_or(SegmentError::Foreign)?);
        let [version] = reader.array()?;
        if version != VERSION {
            return Err(SegmentError::Version(version));
        }
        let (revision, digest) = (reader.number()?, reader.array::<32>()?);
        let mut segment = Self {
            after: Position {
                revision,
                digest: Some(digest).filter(|digest| *digest != [0; 32]),
            },
            leases: Vec::new(),
            hashes: Vec::new(),
            revisions: Vec::new(),
        };
        for _ in 0..reader.count()? {
            segment.leases.push((reader.number()?, reader.number()?));
        }
        for _ in 0..reader.count()? {
            segment.hashes.push(RecordedHash {
                revision: reader.number()?,
                compact_revision: reader.number()?,
                hash: reader.count()?,
            });
        }
        let count = reader.count()?;
        let last = revision.checked_add(count.into());
        let is_possible = revision >= 1 && (1..=MAX_REVISIONS).contains(&count);
        let last = last.filter(|_| is_possible);
        let last = last.ok_or(SegmentError::Invalid("an impossible range of revisions"))?;
        for number in revision + 1..=last {
            let stored = StoredRevision {
                number,
                window: Window {
                    since: reader.time()?,
                    arrived: reader.time()?,
                },
                rows: reader.bytes()?,
            };
            stored.check()?;
            segment.revisions.push(stored);
        }
        if !reader.0.is_empty() {
            return Err(SegmentError::Invalid("bytes after its end"));
        }
        Ok(segment)
    }

    /// Its last revision.
    pub fn last(&self) -> i64 {
        let last = self.revisions.last();
        last.map_or(self.after.revision, |last| last.number)
    }
}

impl<'a> StoredRevision<'a> {
    /// The rows in the order of the transaction. It does not end after an error.
    pub(super) fn rows(
        &self,
    ) -> impl Iterator<Item = Result<(RevisionKey, &'a [u8]), SegmentError>> {
        let (mut reader, main) = (Reader(self.rows), self.number);
        (0..).map_while(move |sub| (!reader.0.is_empty()).then(|| reader.row(main, sub)))
    }

    fn check(&self) -> Result<(), SegmentError> {
        let invalid = SegmentError::Invalid;
        if self.rows.is_empty() {
            return Err(invalid("a revision without a change"));
        }
        for row in self.rows() {
            let (key, value) = row?;
            let change = KeyValueRef::parse(value).ok();
            let change = change.filter(|change| !change.key.is_empty());
            let change = change.ok_or(invalid("a row that is not a key with its value"))?;
            if !key.is_tombstone && change.check_at(key).is_err() {
                return Err(invalid("a row that belongs to another revision"));
            }
        }
        Ok(())
    }
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N], SegmentError> {
        let (first, rest) = self.0.split_first_chunk().ok_or(SegmentError::Truncated)?;
        self.0 = rest;
        Ok(*first)
    }

    fn number(&mut self) -> Result<i64, SegmentError> {
        self.array().map(i64::from_be_bytes)
    }

    fn count(&mut self) -> Result<u32, SegmentError> {
        self.array().map(u32::from_be_bytes)
    }

    fn time(&mut self) -> Result<Timestamp, SegmentError> {
        let time = Timestamp::from_millisecond(self.number()?);
        time.map_err(|_| SegmentError::Invalid("an impossible time"))
    }

    fn bytes(&mut self) -> Result<&'a [u8], SegmentError> {
        let length = self.count()? as usize;
        let parts = self.0.split_at_checked(length);
        let (first, rest) = parts.ok_or(SegmentError::Truncated)?;
        self.0 = rest;
        Ok(first)
    }

    fn row(&mut self, main: i64, sub: i64) -> Result<(RevisionKey, &'a [u8]), SegmentError> {
        let is_tombstone = match self.array()? {
            [0] => false,
            [1] => true,
            [_] => return Err(SegmentError::Invalid("a row of an unknown kind")),
        };
        let key = RevisionKey {
            main,
            sub,
            is_tombstone,
        };
        Ok((key, self.bytes()?))
    }
}
