//! Finds the moment at which some keys began to be deleted.
//!
//! Kubernetes deletes an object in steps: it first marks the object, controllers then alter it, and
//! only at last is the key removed. So the last value before the removal is not the one to restore,
//! and a deletion begins with the mark.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::{fmt, str};

use jiff::{SignedDuration, Timestamp};

use super::{Moment, Segment, SegmentError};
use crate::datadir::bolt::{Image, ReadAt};
use crate::datadir::schema::{BucketName, KeyValueRef};
use crate::snapshot::SnapshotError;
use crate::snapshot::kubernetes_object::ObjectMetadata;
use crate::snapshot::meta_bucket::find_bucket;
use crate::snapshot::status::{change_of, revision_of};

/// Keys that are deleted within this time of each other belong to one deletion.
const LONGEST_PAUSE: SignedDuration = SignedDuration::from_secs(60);

/// The keys that an operator has lost: those with a prefix, or a namespace of Kubernetes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySelector {
    prefix: String,
    /// How the key of the namespace ends, if the text names one.
    namespace: Option<String>,
}

impl str::FromStr for KeySelector {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let kinds = ["namespace/", "namespaces/", "ns/"];
        let name = kinds.iter().find_map(|kind| text.strip_prefix(kind));
        if text.is_empty() || name == Some("") {
            return Err("expected a prefix of keys, such as /app/, or namespace/NAME");
        }
        Ok(Self {
            prefix: text.to_owned(),
            namespace: name.map(|name| format!("/namespaces/{name}")),
        })
    }
}

impl fmt::Display for KeySelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.prefix)
    }
}

impl KeySelector {
    fn matches(&self, key: &[u8]) -> bool {
        let mut ends = self.namespace.iter();
        key.starts_with(self.prefix.as_bytes()) || ends.any(|end| key.ends_with(end.as_bytes()))
    }

    /// Counts the selected keys of a snapshot whose deletion has not begun.
    ///
    /// # Errors
    /// The snapshot can't be read, or is damaged.
    pub fn count_in<R: ReadAt>(&self, image: &Image<R>) -> Result<usize, SnapshotError> {
        let buckets = image.buckets()?;
        let mut entries = image.entries(find_bucket(&buckets, BucketName::Key)?);
        let mut present = KeySet::default();
        while let Some(entry) = entries.next()? {
            let change = change_of(&entry)?;
            if self.matches(change.key) {
                let is_deleted = revision_of(&entry)?.is_tombstone || is_marked(change.value);
                present.set(change.key, !is_deleted);
            }
        }
        Ok(present.hashes.len())
    }
}

fn is_marked(value: &[u8]) -> bool {
    ObjectMetadata::parse(value).is_some_and(|metadata| metadata.is_being_deleted)
}

/// A set of keys that takes the same memory for each, however long it is.
#[derive(Default)]
struct KeySet {
    hasher: RandomState,
    hashes: HashSet<u64>,
}

impl KeySet {
    /// Adds or removes a key, and returns whether it was in the set.
    fn set(&mut self, key: &[u8], is_member: bool) -> bool {
        let hash = self.hasher.hash_one(key);
        if is_member {
            !self.hashes.insert(hash)
        } else {
            self.hashes.remove(&hash)
        }
    }
}

/// Some keys that were deleted together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deletion {
    /// The first revision that it has changed.
    pub began: Moment,
    /// The number of its keys.
    pub keys: usize,
    last_change: Timestamp,
}

/// The search through consecutive segments.
pub struct DeletionSearch {
    selector: KeySelector,
    revision: i64,
    marked: KeySet,
    /// Such keys are locks and sessions, which come and go by themselves.
    leased: KeySet,
    deletions: Vec<Deletion>,
}

impl DeletionSearch {
    /// Begins to search after a revision.
    pub fn new(selector: KeySelector, revision: i64) -> Self {
        Self {
            selector,
            revision,
            marked: KeySet::default(),
            leased: KeySet::default(),
            deletions: Vec::new(),
        }
    }

    /// The last revision that has been searched.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Searches the revisions of a segment that are new.
    ///
    /// # Errors
    /// The segment is damaged.
    pub fn append(&mut self, segment: &Segment<'_>) -> Result<(), SegmentError> {
        let known = self.revision;
        for revision in segment.revisions.iter().filter(|it| it.number > known) {
            let moment = Moment {
                revision: revision.number,
                time: revision.window.arrived,
            };
            for row in revision.rows() {
                let (key, value) = row?;
                if let Ok(change) = KeyValueRef::parse(value) {
                    self.note(moment, key.is_tombstone, &change);
                }
            }
            self.revision = revision.number;
        }
        Ok(())
    }

    fn note(&mut self, moment: Moment, is_removal: bool, change: &KeyValueRef<'_>) {
        if !self.selector.matches(change.key) {
            return;
        }
        let is_marked = !is_removal && is_marked(change.value);
        let was_marked = self.marked.set(change.key, is_marked);
        let was_leased = self.leased.set(change.key, change.lease != 0);
        if !(is_removal || is_marked) || was_marked || was_leased {
            return;
        }
        match self.deletions.last_mut() {
            Some(last) if moment.time.duration_since(last.last_change) <= LONGEST_PAUSE => {
                last.keys += 1;
                last.last_change = moment.time;
            }
            _ => self.deletions.push(Deletion {
                began: moment,
                keys: 1,
                last_change: moment.time,
            }),
        }
    }

    /// Returns the deletions, the earliest first.
    pub fn finish(self) -> Vec<Deletion> {
        self.deletions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARKED: &str =
        r#"{"metadata": {"uid": "u", "deletionTimestamp": "2026-02-03T04:05:06Z"}}"#;

    /// Each change has its second, its key, and its value or else is a removal. A key that ends with
    /// `lock` has a lease. Returns the first revision and the number of keys of each deletion.
    fn deletions(selector: &str, changes: &[(i64, &str, Option<&str>)]) -> Vec<(i64, usize)> {
        let mut search = DeletionSearch::new(selector.parse().unwrap(), 0);
        for (revision, (second, key, value)) in (1..).zip(changes) {
            let change = KeyValueRef {
                key: key.as_bytes(),
                value: value.unwrap_or_default().as_bytes(),
                lease: (value.is_some() && key.ends_with("lock")).into(),
                create_revision: revision,
                mod_revision: revision,
                version: 1,
            };
            let time = Timestamp::from_second(*second).unwrap();
            search.note(Moment { revision, time }, value.is_none(), &change);
        }
        let found = search.finish().into_iter();
        found.map(|it| (it.began.revision, it.keys)).collect()
    }

    #[test]
    fn a_namespace_is_lost_from_its_mark_on_however_long_its_removal_takes() {
        let key = "/registry/namespaces/shop";
        let changes = [
            (0, key, Some("{}")),
            (1, "/registry/namespaces/shop-2", None),
            (100, key, Some(MARKED)),
            (101, "/registry/pods/shop/a", None),
            (400, key, Some(MARKED)),
            (900, key, None),
        ];
        assert_eq!(deletions("namespace/shop", &changes), [(3, 1)]);
        assert_eq!(deletions("ns/shop", &changes[..3]), [(3, 1)]);
        assert_eq!(deletions("ns/shop", &changes[..2]), []);
    }

    #[test]
    fn keys_that_go_one_after_the_other_are_one_deletion_and_locks_are_none() {
        let changes = [
            (0, "/app/old", None),
            (500, "/app/a", None),
            (550, "/app/b", None),
            (600, "/app/c", None),
            (601, "/other", None),
            (800, "/app/lock", Some("")),
            (810, "/app/lock", None),
        ];
        assert_eq!(deletions("/app/", &changes), [(1, 1), (2, 3)]);
    }
}
