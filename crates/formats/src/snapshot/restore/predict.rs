//! Predicts the HashKV of a restored database from the snapshot alone.

use super::{ProgressFn, RestoreError};
use crate::datadir::bolt::{Image, ReadAt};
use crate::snapshot::hash_kv::hash_restored;
use crate::snapshot::progress::SharedProgress;
use crate::snapshot::{HashKv, MetaBucket};

/// Computes the HashKV that every member will return after starting from a restore at
/// `first_revision` (`None` keeps the snapshot's revision).
///
/// # Errors
/// A damaged image.
pub fn predict_hash_kv<R: ReadAt + Sync>(
    image: &Image<R>,
    first_revision: Option<i64>,
    on_progress: ProgressFn<'_>,
) -> Result<HashKv, RestoreError> {
    let buckets = image.buckets()?;
    let mut meta = MetaBucket::read(image, &buckets)?;
    // The server compacts at this revision on startup.
    meta.scheduled_compaction = first_revision.or(meta.scheduled_compaction);
    let progress = SharedProgress::new(on_progress);
    Ok(hash_restored(
        image,
        &buckets,
        &meta,
        first_revision,
        &progress,
    )?)
}
