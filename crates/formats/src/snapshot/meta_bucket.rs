//! The `meta` bucket: applied index, compaction revisions and storage version.

use super::error::{EntryError, SnapshotError};
use super::status::revision_of;
use crate::datadir::bolt::{Bucket, Image, ReadAt};
use crate::datadir::schema::{BucketName, ConfState, MetaKey, RevisionKey, RevisionKeyError};

/// The contents of the bucket `meta`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetaBucket {
    /// The last applied raft index.
    pub consistent_index: Option<u64>,
    /// Its raft term; since 3.5.
    pub term: Option<u64>,
    /// The revision of the last scheduled compaction.
    pub scheduled_compaction: Option<i64>,
    /// The revision of the last finished compaction.
    pub finished_compaction: Option<i64>,
    /// The raft configuration; since 3.5.
    pub conf_state: Option<ConfState>,
    /// The storage version as written; since 3.6.
    pub storage_version: Option<String>,
}

/// The schema version of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StorageVersion {
    /// 3.4 or older.
    V3_4,
    /// 3.5.
    V3_5,
    /// 3.6 or newer, as stated in the file.
    Stated(String),
}

/// A value in the `meta` bucket that etcd would not write.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetaValueError {
    /// A number of the wrong size.
    #[error("{key} has {found} bytes, expected 8")]
    Number {
        key: &'static str,
        /// The size of the value in bytes.
        found: usize,
    },
    /// An invalid revision.
    #[error("{key} is not a revision: {reason}")]
    Revision {
        key: &'static str,
        /// What is wrong.
        reason: RevisionKeyError,
    },
    /// Invalid JSON.
    #[error("{key} is not JSON of the expected shape")]
    Json { key: &'static str },
    /// An invalid version.
    #[error("{key} is not a version")]
    Version { key: &'static str },
}

impl MetaBucket {
    /// Reads the bucket `meta`.
    ///
    /// # Errors
    /// The bucket is missing or damaged.
    pub fn read<R: ReadAt>(image: &Image<R>, buckets: &[Bucket]) -> Result<Self, SnapshotError> {
        let mut meta = Self::default();
        let mut entries = image.entries(find_bucket(buckets, BucketName::Meta)?);
        while let Some(entry) = entries.next()? {
            meta.note(entry.key, entry.value)
                .map_err(|error| SnapshotError::Entry {
                    offset: entry.offset,
                    reason: EntryError::Meta(error),
                })?;
        }
        Ok(meta)
    }

    /// Records one entry of the bucket. Unknown keys are ignored.
    ///
    /// # Errors
    /// The value is invalid.
    pub fn note(&mut self, key: &[u8], value: &[u8]) -> Result<(), MetaValueError> {
        let is = |known: MetaKey| (key == known.as_bytes()).then_some(known.as_str());
        if let Some(key) = is(MetaKey::ConsistentIndex) {
            self.consistent_index = Some(number(key, value)?);
        } else if let Some(key) = is(MetaKey::Term) {
            self.term = Some(number(key, value)?);
        } else if let Some(key) = is(MetaKey::ScheduledCompactRev) {
            self.scheduled_compaction = Some(revision(key, value)?);
        } else if let Some(key) = is(MetaKey::FinishedCompactRev) {
            self.finished_compaction = Some(revision(key, value)?);
        } else if let Some(key) = is(MetaKey::ConfState) {
            let state = serde_json::from_slice(value);
            self.conf_state = Some(state.map_err(|_| MetaValueError::Json { key })?);
        } else if let Some(key) = is(MetaKey::StorageVersion) {
            let text = std::str::from_utf8(value).ok();
            let text = text.filter(|text| semver::Version::parse(text).is_ok());
            self.storage_version = Some(text.ok_or(MetaValueError::Version { key })?.to_owned());
        }
        Ok(())
    }

    /// The compaction revision, whether finished or still in progress. `None` if never compacted,
    /// which a running server reports as −1.
    pub fn compacted(&self) -> Option<i64> {
        self.finished_compaction.max(self.scheduled_compaction)
    }

    /// The store's current revision, given the revision `last` of the last entry in `key`. It can
    /// be higher, because a server may have deleted a tombstone at the compaction revision.
    pub fn current_revision(&self, last: i64) -> i64 {
        last.max(1).max(self.compacted().unwrap_or(1))
    }

    /// The version of the schema.
    pub fn version(&self) -> StorageVersion {
        match (&self.storage_version, self.term) {
            (Some(version), _) => StorageVersion::Stated(version.clone()),
            (None, Some(1..)) => StorageVersion::V3_5,
            (None, _) => StorageVersion::V3_4,
        }
    }
}

impl std::fmt::Display for StorageVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::V3_4 => f.write_str("3.4"),
            Self::V3_5 => f.write_str("3.5"),
            Self::Stated(version) => f.write_str(version),
        }
    }
}

/// Finds the store's current revision, reading only `meta` and the end of `key`.
///
/// # Errors
/// The source fails, or a page that is read is damaged.
pub fn current_revision<R: ReadAt>(image: &Image<R>) -> Result<i64, SnapshotError> {
    let buckets = image.buckets()?;
    let meta = MetaBucket::read(image, &buckets)?;
    let mut last = 0;
    for mut section in image.tail(find_bucket(&buckets, BucketName::Key)?)? {
        while let Some(entry) = section.next()? {
            last = revision_of(&entry)?.main;
        }
    }
    Ok(meta.current_revision(last))
}

/// Finds a bucket by name.
pub(super) fn find_bucket(buckets: &[Bucket], name: BucketName) -> Result<&Bucket, SnapshotError> {
    buckets
        .iter()
        .find(|bucket| bucket.name == name.as_bytes())
        .ok_or(SnapshotError::NoBucket(name.as_str()))
}

fn number(key: &'static str, value: &[u8]) -> Result<u64, MetaValueError> {
    let found = value.len();
    let bytes = value
        .try_into()
        .map_err(|_| MetaValueError::Number { key, found })?;
    Ok(u64::from_be_bytes(bytes))
}

fn revision(key: &'static str, value: &[u8]) -> Result<i64, MetaValueError> {
    RevisionKey::parse_mark(value).map_err(|reason| MetaValueError::Revision { key, reason })
}
