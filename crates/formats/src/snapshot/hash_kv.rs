//! Computes from a file the hash that a running member returns for `Maintenance/HashKV`.

use super::error::SnapshotError;
use super::keys::{KeyScan, KeyStats};
use super::meta_bucket::{MetaBucket, find_bucket};
use super::progress::SharedProgress;
use crate::datadir::bolt::{Bucket, Image, ReadAt};
use crate::datadir::schema::BucketName;

/// A HashKV. Comparable only with one of the same revision and compaction revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    pub hash: u32,
    /// The revision that was hashed.
    pub revision: i64,
    /// The compaction revision; −1 if never compacted, as the server reports it.
    pub compact_revision: i64,
    /// The store's current revision.
    pub current_revision: i64,
    /// The number of live user keys at `revision`, if they were counted.
    pub live_keys: Option<u64>,
}

impl HashKv {
    pub(super) fn of(keys: &KeyStats, meta: &MetaBucket, requested: Option<i64>) -> Self {
        let current_revision = meta.current_revision(keys.last);
        Self {
            hash: keys.hash,
            revision: requested.unwrap_or(current_revision),
            compact_revision: meta.compacted().unwrap_or(-1),
            current_revision,
            live_keys: keys.live_keys(),
        }
    }
}

/// Computes the HashKV at `revision`, or at the latest one.
///
/// # Errors
/// The source fails, the file is damaged, or the revision is compacted or in the future.
pub fn hash_kv<R: ReadAt + Sync>(
    image: &Image<R>,
    revision: Option<i64>,
) -> Result<HashKv, SnapshotError> {
    let buckets = image.buckets()?;
    let meta = MetaBucket::read(image, &buckets)?;
    hash_at(image, &buckets, &meta, revision)
}

/// Computes the HashKV of a member that has compacted further than the file: up to `compacted`,
/// which is at most `revision`.
///
/// # Errors
/// As [`hash_kv`].
pub fn hash_kv_compacted_at<R: ReadAt + Sync>(
    image: &Image<R>,
    revision: i64,
    compacted: i64,
) -> Result<HashKv, SnapshotError> {
    let buckets = image.buckets()?;
    let mut meta = MetaBucket::read(image, &buckets)?;
    meta.finished_compaction = meta.finished_compaction.max(Some(compacted));
    hash_at(image, &buckets, &meta, Some(revision))
}

fn hash_at<R: ReadAt + Sync>(
    image: &Image<R>,
    buckets: &[Bucket],
    meta: &MetaBucket,
    requested: Option<i64>,
) -> Result<HashKv, SnapshotError> {
    if let (Some(requested), Some(compacted)) = (requested, meta.compacted())
        && requested < compacted
    {
        return Err(SnapshotError::Compacted {
            wanted: requested,
            compacted,
        });
    }
    let progress = SharedProgress::new(&|_| true);
    let pass = KeyScan {
        until: requested,
        ..KeyScan::hashing(meta, &progress)
    };
    let key = find_bucket(buckets, BucketName::Key)?;
    let (keys, _) = pass.read(image, key, image.page_set())?;
    let found = HashKv::of(&keys, meta, requested);
    if found.revision > found.current_revision {
        Err(SnapshotError::Future {
            wanted: found.revision,
            current: found.current_revision,
        })
    } else {
        Ok(found)
    }
}

/// Computes the HashKV of the image after a restore, which adds one entry at revision `added`,
/// where the server then compacts.
///
/// # Errors
/// The source fails, the file is damaged, or the operation is cancelled.
pub(super) fn hash_restored<R: ReadAt + Sync>(
    image: &Image<R>,
    buckets: &[Bucket],
    meta: &MetaBucket,
    added: Option<i64>,
    progress: &SharedProgress<'_>,
) -> Result<HashKv, SnapshotError> {
    let pass = KeyScan {
        added,
        count_live: false,
        ..KeyScan::hashing(meta, progress)
    };
    let key = find_bucket(buckets, BucketName::Key)?;
    let (keys, _) = pass.read(image, key, image.page_set())?;
    Ok(HashKv::of(&keys, meta, None))
}
