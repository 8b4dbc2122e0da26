//! Computes the numbers of `etcdutl snapshot status`.

use super::error::SnapshotError;
use super::hash_kv::HashKv;
use super::keys::{KeyScan, KeyStats};
use super::meta_bucket::{MetaBucket, StorageVersion};
use super::progress::{ProgressFn, SharedProgress};
use super::verify::first_freelist_defect;
use crate::datadir::Checksum;
use crate::datadir::bolt::{BoltError, Bucket, Entry, Image, PageSet, ReadAt, Step, Walk};
use crate::datadir::schema::{BucketName, KeyValueRef, RevisionKey};

/// What the etcdutl of the file's version prints, plus the current revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The CRC-32C of all buckets. It identifies the file, not the data that members share.
    pub hash: u32,
    /// The last stored revision; 0 if there is none.
    pub revision: i64,
    /// The store's current revision; higher than `revision` if a tombstone was compacted away.
    pub current_revision: i64,
    /// Up to 3.5, the number of entries in all buckets; since 3.6, that of live user keys.
    pub total_key: u64,
    /// The size of the image, without the digest.
    pub total_size: u64,
    /// The version of the storage.
    pub version: StorageVersion,
}

/// Reads every entry once, and the freelist. Like etcdutl, it does not check the digest; `verify`
/// does.
///
/// # Errors
/// The source fails, or the file is damaged.
pub fn status<R: ReadAt + Sync>(image: &Image<R>) -> Result<Status, SnapshotError> {
    let (buckets, reached) = buckets(image)?;
    let meta = MetaBucket::read(image, &buckets)?;
    let version = meta.version();
    let counts_live = matches!(version, StorageVersion::Stated(_));
    let progress = SharedProgress::new(&|_| true);
    let pass = KeyScan {
        hash: false,
        count_live: counts_live,
        ..KeyScan::hashing(&meta, &progress)
    };
    let read = Totals::all(image, &buckets, reached, &pass)?;
    let keys = read
        .keys
        .ok_or(SnapshotError::NoBucket(BucketName::Key.as_str()))?;
    Ok(Status {
        hash: read.content.crc,
        revision: keys.last,
        current_revision: meta.current_revision(keys.last),
        total_key: keys.live.map_or(read.entries, |live| live.count),
        total_size: image.image_bytes(),
        version,
    })
}

/// Computes etcdutl's hash (the checksum of all bucket names, keys and values) and the HashKV that
/// a server with this database reports.
///
/// # Errors
/// As [`status`], or the operation is cancelled.
pub(super) fn checksums<R: ReadAt + Sync>(
    image: &Image<R>,
    on_progress: ProgressFn<'_>,
) -> Result<(u32, HashKv), SnapshotError> {
    let (buckets, reached) = buckets(image)?;
    let meta = MetaBucket::read(image, &buckets)?;
    let progress = SharedProgress::new(on_progress);
    let pass = KeyScan {
        count_live: false,
        ..KeyScan::hashing(&meta, &progress)
    };
    let read = Totals::all(image, &buckets, reached, &pass)?;
    let keys = read
        .keys
        .ok_or(SnapshotError::NoBucket(BucketName::Key.as_str()))?;
    Ok((read.content.crc, HashKv::of(&keys, &meta, None)))
}

/// The totals of all buckets.
#[derive(Default)]
struct Totals {
    content: Checksum,
    entries: u64,
    /// The result of scanning the `key` bucket.
    keys: Option<KeyStats>,
}

impl Totals {
    fn all<R: ReadAt + Sync>(
        image: &Image<R>,
        buckets: &[Bucket],
        mut reached: PageSet,
        pass: &KeyScan<'_>,
    ) -> Result<Self, SnapshotError> {
        let mut read = Self::default();
        for bucket in buckets {
            read.content.add(&bucket.name);
            if bucket.name != BucketName::Key.as_bytes() {
                let mut walk = image.entries(bucket);
                while let Some(entry) = walk.next()? {
                    read.content.add(entry.key_and_value);
                    read.entries += 1;
                }
                reached = image.join(vec![walk], reached)?;
                continue;
            }
            let keys;
            (keys, reached) = pass.read(image, bucket, reached)?;
            read.content.append(keys.content);
            read.entries += keys.entries;
            read.keys = Some(keys);
        }
        match first_freelist_defect(image, &reached)? {
            None => Ok(read),
            Some(found) => Err(SnapshotError::FreePages {
                offset: found.location.offset.unwrap_or_default(),
                reason: found.message,
            }),
        }
    }
}

/// Returns the buckets and the pages of the root bucket.
fn buckets<R: ReadAt>(image: &Image<R>) -> Result<(Vec<Bucket>, PageSet), BoltError> {
    let mut walk = Walk::of_buckets(image, image.page_set());
    let mut buckets = Vec::new();
    while let Some(step) = walk.step()? {
        match step {
            Step::Entry(entry) => buckets.push(Bucket::parse(&entry)?),
            Step::Defect(defect) => return Err(defect.into()),
        }
    }
    Ok((buckets, walk.into_reached()))
}

/// Parses the revision that an entry of `key` is stored under.
#[inline]
pub(super) fn revision_of(entry: &Entry<'_>) -> Result<RevisionKey, SnapshotError> {
    RevisionKey::parse(entry.key).map_err(|error| SnapshotError::entry(entry, error.into()))
}

/// Parses the change that an entry of `key` holds.
#[inline]
pub(super) fn change_of<'a>(entry: &Entry<'a>) -> Result<KeyValueRef<'a>, SnapshotError> {
    KeyValueRef::parse(entry.value).map_err(|error| SnapshotError::entry(entry, error.into()))
}
