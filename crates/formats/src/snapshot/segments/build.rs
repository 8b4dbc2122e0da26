//! Builds a snapshot of a later moment from a snapshot and segments.
//!
//! All rows go into a first database, in which the recorded HashKV is computed again. The result
//! gets only the live rows of that, because all of them could exceed etcd's quota.
//!
//! Invariant: the result depends only on the input, and memory does not grow with the values.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, Seek, Write};
use std::os::unix::fs::FileExt;

use etcdha_model::Sha256;
use prost::Message;

use super::format::{StoredRevision, push_row};
use super::{Position, Segment, SegmentError, Stop, Window};
use crate::datadir::bolt::{BoltError, Bucket, Image, ReadAt, WriteError, Writer};
use crate::datadir::schema::{BucketName, Lease, MetaKey, RevisionKey};
use crate::snapshot::keys::KeyScan;
use crate::snapshot::meta_bucket::find_bucket;
use crate::snapshot::progress::SharedProgress;
use crate::snapshot::status::{change_of, revision_of};
use crate::snapshot::{
    MetaBucket, RecordedHash, SnapshotError, current_revision, digest, ends_with_own_digest,
    hash_kv_compacted_at,
};

/// The TTL of a lease that was gone before the follower could ask for it, in seconds.
const SHORT_TTL: i64 = 10;

/// The most hashes that are computed in search of one that matches. Each reads all rows.
const MAX_HASHES: usize = 4;

const PAGE_BYTES: u32 = 4096;
const BUFFER_BYTES: usize = 1 << 20;

/// Why no snapshot was built.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// A database can't be read, or is damaged.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The result would get a valid SHA-256 of its own, which would hide this damage.
    #[error("it does not end with the SHA-256 of its contents")]
    Digest,
    #[error(transparent)]
    Write(#[from] WriteError),
    #[error(transparent)]
    Segment(#[from] SegmentError),
    #[error("it does not continue revision {0}")]
    Gap(i64),
    #[error("it belongs to another history, in which revision {0} was different")]
    Diverged(i64),
    #[error("the result differs from the HashKV that the cluster had at revision {revision}")]
    HashDiffers {
        revision: i64,
        /// An earlier revision at which it did match, or else that of the snapshot.
        good: i64,
    },
}

impl From<BoltError> for BuildError {
    fn from(error: BoltError) -> Self {
        Self::Snapshot(error.into())
    }
}

/// The database of all rows, while segments are appended to it.
pub struct History<W: Write + Seek> {
    writer: Writer<W>,
    stop: Stop,
    digest: Option<[u8; 32]>,
    /// The snapshot's compaction revision, or −1.
    compacted: i64,
    appended: Appended,
}

/// What segments have added to a snapshot.
#[derive(Clone, Debug, Default)]
pub struct Appended {
    /// The snapshot's own revision.
    pub base: i64,
    /// The last revision.
    pub revision: i64,
    /// When that was committed, unless it is the snapshot's.
    pub window: Option<Window>,
    /// When the first revision that was left out was committed, if it has been seen.
    pub next: Option<Window>,
    leases: BTreeMap<i64, i64>,
    hashes: BTreeMap<i64, RecordedHash>,
}

impl<W: Write + Seek> History<W> {
    /// Checks a snapshot, and copies its rows to `sink`.
    ///
    /// # Errors
    /// The snapshot is damaged, or the sink fails.
    pub fn begin<R: ReadAt + Sync>(
        base: &Image<R>,
        stop: Stop,
        sink: W,
    ) -> Result<Self, BuildError> {
        if !ends_with_own_digest(base)? {
            return Err(BuildError::Digest);
        }
        let (buckets, revision) = (base.buckets()?, current_revision(base)?);
        let compacted = MetaBucket::read(base, &buckets)?.compacted().unwrap_or(-1);
        let mut writer = Writer::new(sink, PAGE_BYTES)?;
        writer.bucket(BucketName::Key.as_bytes(), 0)?;
        let mut last_rows = Vec::new();
        let mut entries = base.entries(find_bucket(&buckets, BucketName::Key)?);
        while let Some(entry) = entries.next()? {
            writer.put(entry.key, entry.value)?;
            let key = revision_of(&entry)?;
            if key.main == revision {
                push_row(&mut last_rows, key.is_tombstone, entry.value);
            }
        }
        let is_whole = compacted < revision && !last_rows.is_empty();
        Ok(Self {
            writer,
            stop,
            digest: is_whole.then(|| Sha256::digest(&last_rows)),
            compacted,
            appended: Appended {
                base: revision,
                revision,
                ..Appended::default()
            },
        })
    }

    pub fn position(&self) -> Position {
        Position {
            revision: self.appended.revision,
            digest: self.digest,
        }
    }

    /// True if no further segment can add anything.
    pub fn is_complete(&self) -> bool {
        let is_reached = self.appended.revision >= self.stop.revision;
        is_reached && (self.stop.time.is_none() || self.appended.next.is_some())
    }

    /// Appends the revisions that are new and wanted.
    ///
    /// # Errors
    /// The sink fails. Or the segment does not continue this history, which then stays as it was.
    pub fn append(&mut self, segment: &Segment<'_>) -> Result<(), BuildError> {
        let end = self.appended.revision;
        if !(segment.after.revision..segment.last()).contains(&end) {
            return Err(BuildError::Gap(end));
        }
        let revisions = segment.revisions.as_slice();
        let (known, new) = revisions.split_at(revisions.partition_point(|it| it.number <= end));
        let overlap = known.last().map(|last| Sha256::digest(last.rows));
        let digests = self.digest.zip(overlap.or(segment.after.digest));
        if digests.is_some_and(|(ours, theirs)| ours != theirs) {
            return Err(BuildError::Diverged(end));
        }
        let is_wanted = |revision: &&StoredRevision<'_>| {
            let has_arrived = |time| revision.window.arrived <= time;
            revision.number <= self.stop.revision || self.stop.time.is_some_and(has_arrived)
        };
        let (wanted, later) = new.split_at(new.iter().take_while(is_wanted).count());
        for row in wanted.iter().flat_map(StoredRevision::rows) {
            let (key, value) = row?;
            self.writer.put(&key.encode(), value)?;
        }
        if let Some(last) = wanted.last() {
            self.digest = Some(Sha256::digest(last.rows));
            self.appended.revision = last.number;
            self.appended.window = Some(last.window);
        }
        self.appended.next = later.first().map(|next| next.window);
        let granted = segment.leases.iter().filter(|(_, ttl)| *ttl > 0);
        self.appended.leases.extend(granted.copied());
        // The rows for a hash from before the snapshot's compaction are gone.
        let hashes = segment.hashes.iter();
        let hashes =
            hashes.filter(|it| (self.compacted..=it.revision).contains(&it.compact_revision));
        self.appended
            .hashes
            .extend(hashes.map(|it| (it.revision, *it)));
        Ok(())
    }

    /// Completes the database.
    ///
    /// # Errors
    /// The sink fails.
    pub fn finish(mut self) -> Result<(W, Appended), BuildError> {
        self.writer.bucket(BucketName::Meta.as_bytes(), 0)?;
        if self.compacted > 0 {
            let key = MetaKey::FinishedCompactRev.as_bytes();
            self.writer.put(key, &compaction_mark(self.compacted))?;
        }
        Ok((self.writer.finish()?.0, self.appended))
    }
}

impl Appended {
    /// Compares the database of all rows with the last HashKV that was recorded up to its end.
    /// Returns the revision of that hash, or `None` if there is none.
    ///
    /// # Errors
    /// They differ, or the database can't be read.
    pub fn prove<R: ReadAt + Sync>(&self, history: &Image<R>) -> Result<Option<i64>, BuildError> {
        let mut differing = None;
        let mut good = None;
        let recorded = self.hashes.range(self.base..=self.revision).rev();
        for (revision, recorded) in recorded.take(MAX_HASHES) {
            let found = hash_kv_compacted_at(history, *revision, recorded.compact_revision)?;
            if found.hash == recorded.hash {
                good = Some(*revision);
                break;
            }
            // Without a live key, etcd hashes whatever its compaction has not removed yet.
            if found.live_keys != Some(0) {
                differing.get_or_insert(*revision);
            }
        }
        match differing {
            None => Ok(good),
            Some(revision) => Err(BuildError::HashDiffers {
                revision,
                good: good.unwrap_or(self.base),
            }),
        }
    }

    /// Writes the snapshot into an empty file: the live rows of `history`, compacted at the last
    /// revision, with their leases and with all other buckets of `base`.
    ///
    /// # Errors
    /// A database can't be read, or the file can't be written.
    pub fn write_snapshot<B: ReadAt, H: ReadAt + Sync>(
        &self,
        base: &Image<B>,
        history: &Image<H>,
        file: &File,
    ) -> Result<(), BuildError> {
        let buckets = base.buckets()?;
        let mut names: BTreeMap<&[u8], Option<&Bucket>> = BTreeMap::new();
        names.insert(BucketName::Lease.as_bytes(), None);
        names.extend(buckets.iter().map(|it| (it.name.as_slice(), Some(it))));
        let sink = BufWriter::with_capacity(BUFFER_BYTES, file);
        let mut writer = Writer::new(sink, PAGE_BYTES.max(base.meta().page_size))?;
        // The bucket of the keys comes before that of the leases.
        let mut attached = BTreeMap::new();
        for (name, bucket) in names {
            writer.bucket(name, bucket.map_or(0, |bucket| bucket.sequence))?;
            let kind = BucketName::parse(name);
            if kind == Some(BucketName::Key) {
                attached = self.copy_live_rows(history, &mut writer)?;
                continue;
            }
            let mut rows = read_bucket(base, bucket)?;
            if kind == Some(BucketName::Lease) {
                add_leases(&mut rows, &attached);
            } else if kind == Some(BucketName::Meta) {
                // These also tell the server its revision if the last change was a delete.
                for key in [MetaKey::ScheduledCompactRev, MetaKey::FinishedCompactRev] {
                    rows.insert(key.as_bytes().to_vec(), compaction_mark(self.revision));
                }
                // etcd 3.4 writes this only with its first key. A restore replaces the value.
                let index = MetaKey::ConsistentIndex.as_bytes().to_vec();
                rows.entry(index).or_insert_with(|| vec![0; 8]);
            }
            for (key, value) in &rows {
                writer.put(key, value)?;
            }
        }
        let (_, written) = writer.finish()?;
        let bytes = written.pages * u64::from(written.page_size);
        let appended = digest(file, bytes).and_then(|digest| file.write_all_at(&digest, bytes));
        Ok(appended.map_err(WriteError::Io)?)
    }

    /// Returns the leases that the rows are attached to, each with its TTL if that was recorded.
    fn copy_live_rows<H: ReadAt + Sync>(
        &self,
        history: &Image<H>,
        writer: &mut Writer<impl Write + Seek>,
    ) -> Result<BTreeMap<i64, Option<i64>>, BuildError> {
        let buckets = history.buckets()?;
        let bucket = find_bucket(&buckets, BucketName::Key)?;
        let progress = SharedProgress::new(&|_| true);
        let scan = KeyScan {
            hash: false,
            ..KeyScan::hashing(&MetaBucket::default(), &progress)
        };
        let (keys, _) = scan.read(history, bucket, history.page_set())?;
        let live = keys.live.unwrap_or_default();
        let (mut entries, mut number) = (history.entries(bucket), 0);
        let mut attached = BTreeMap::new();
        while let Some(entry) = entries.next()? {
            if live.contains(number) {
                writer.put(entry.key, entry.value)?;
                let lease = change_of(&entry)?.lease;
                attached.insert(lease, self.leases.get(&lease).copied());
            }
            number += 1;
        }
        attached.remove(&0);
        Ok(attached)
    }
}

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// Reads one of the small buckets, which etcd itself holds in memory.
fn read_bucket<R: ReadAt>(image: &Image<R>, bucket: Option<&Bucket>) -> Result<Rows, BoltError> {
    let mut rows = Rows::new();
    if let Some(bucket) = bucket {
        let mut entries = image.entries(bucket);
        while let Some(entry) = entries.next()? {
            rows.insert(entry.key.to_vec(), entry.value.to_vec());
        }
    }
    Ok(rows)
}

/// A grant causes no event, and a key whose lease is missing would never expire.
fn add_leases(rows: &mut Rows, attached: &BTreeMap<i64, Option<i64>>) {
    for (id, ttl) in attached {
        let key = id.to_be_bytes().to_vec();
        if ttl.is_some() || !rows.contains_key(&key) {
            let lease = Lease {
                id: *id,
                ttl: ttl.unwrap_or(SHORT_TTL),
                remaining_ttl: 0,
            };
            rows.insert(key, lease.encode_to_vec());
        }
    }
}

fn compaction_mark(main: i64) -> Vec<u8> {
    let key = RevisionKey {
        main,
        sub: 0,
        is_tombstone: false,
    };
    key.encode()
}
