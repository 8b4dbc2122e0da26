//! Follows some keys through snapshots and segments, and notes when they were deleted.
//!
//! Kubernetes deletes an object in steps: it first marks the object, controllers then alter it, and
//! only at last is the key removed. So the last value before the removal is not the one to restore,
//! and a key counts as deleted from its mark on.
//!
//! Keys with a lease are locks and sessions, which come and go by themselves. They never count.

mod grouping;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::{fmt, mem, str};

use grouping::Folder;
pub use grouping::{Deletion, Deletions};
use jiff::Timestamp;

use super::{Moment, Segment, SegmentError};
use crate::datadir::bolt::{Image, ReadAt};
use crate::datadir::schema::{BucketName, KeyValueRef};
use crate::snapshot::meta_bucket::find_bucket;
use crate::snapshot::objects::{StorageKeys, Unreadable, is_in};
use crate::snapshot::status::{change_of, revision_of};
use crate::snapshot::{SnapshotError, current_revision};

/// The keys that an operator has lost: those with a prefix, or an object of Kubernetes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySelector {
    prefix: String,
    /// How the key of the object may end, if the text names one.
    endings: Vec<String>,
    /// The apiservers' prefix and a namespace, if the text stands for the objects in that.
    namespace: Option<(String, String)>,
    storage_keys: StorageKeys,
}

impl str::FromStr for KeySelector {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let kinds = ["namespace/", "namespaces/", "ns/"];
        let name = kinds.iter().find_map(|kind| text.strip_prefix(kind));
        if text.is_empty() || name == Some("") {
            return Err("expected a prefix of keys, such as /app/, or namespace/NAME");
        }
        let ending = name.map(|name| format!("/namespaces/{name}"));
        Ok(Self::new(text.to_owned(), Vec::from_iter(ending)))
    }
}

impl fmt::Display for KeySelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.prefix)
    }
}

impl KeySelector {
    pub(in crate::snapshot) fn new(prefix: String, endings: Vec<String>) -> Self {
        Self {
            prefix,
            endings,
            namespace: None,
            storage_keys: StorageKeys::default(),
        }
    }

    pub(in crate::snapshot) fn objects_in(text: String, root: &str, namespace: &str) -> Self {
        Self {
            namespace: Some((root.to_owned(), namespace.to_owned())),
            ..Self::new(text, Vec::new())
        }
    }

    /// Lets the search see the owners and the marks of encrypted objects.
    #[must_use]
    pub fn decrypting(self, storage_keys: StorageKeys) -> Self {
        Self {
            storage_keys,
            ..self
        }
    }

    /// True if the key exists after this change, and its deletion would be a loss.
    fn is_lasting(&self, is_removal: bool, change: &KeyValueRef<'_>) -> bool {
        let object = || {
            let opened = self.storage_keys.open(change.key, change.value);
            opened.ok()?.summary()
        };
        !is_removal
            && change.lease == 0
            && !object().is_some_and(|object| {
                object.is_being_deleted || (self.namespace.is_some() && object.is_managed())
            })
    }

    /// True if this is the selected namespace itself, in a form that can't be decrypted.
    fn is_encrypted_namespace(&self, change: &KeyValueRef<'_>) -> bool {
        let is_namespace =
            |end: &String| end.contains("/namespaces/") && change.key.ends_with(end.as_bytes());
        self.endings.iter().any(is_namespace)
            && matches!(
                self.storage_keys.open(change.key, change.value),
                Err(Unreadable::Kms(_) | Unreadable::NoKey(_))
            )
    }

    fn matches(&self, key: &[u8]) -> bool {
        if let Some((root, namespace)) = &self.namespace {
            let path = key
                .strip_prefix(root.as_bytes())
                .map(String::from_utf8_lossy);
            return path.is_some_and(|path| is_in(&path, namespace));
        }
        let mut ends = self.endings.iter();
        key.starts_with(self.prefix.as_bytes()) || ends.any(|end| key.ends_with(end.as_bytes()))
    }

    /// Returns the folder directly below the prefix that has this key. An application keeps each
    /// kind of key in one. A name with a digit is taken for an ID, which is no kind of its own.
    fn folder_of<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        let rest = key.strip_prefix(self.prefix.as_bytes()).unwrap_or_default();
        let rest = rest.trim_prefix(b"/");
        let end = rest.iter().position(|byte| *byte == b'/');
        let name = &rest[..end.unwrap_or(0)];
        if name.iter().any(u8::is_ascii_digit) {
            return &[];
        }
        name
    }
}

/// A lasting key. Keys and folders are known by their hashes, so that each takes the same memory.
#[derive(Clone, Copy)]
struct Key {
    folder: u64,
    first_seen: Timestamp,
}

/// What one revision, or the time between two backups, has done to a folder.
#[derive(Default)]
struct FolderChange {
    created: usize,
    deleted: usize,
    /// When the oldest of the deleted keys was first seen.
    oldest: Option<Timestamp>,
}

/// The search through snapshots and segments, from the oldest to the newest.
pub struct DeletionSearch {
    selector: KeySelector,
    hasher: RandomState,
    /// The caller's number for the part of the backups that is being searched.
    part: usize,
    reached: Moment,
    keys: HashMap<u64, Key>,
    changes: HashMap<u64, FolderChange>,
    folders: HashMap<u64, Folder>,
    may_have_missed_mark: bool,
}

impl DeletionSearch {
    /// Begins without any key. The first snapshot supplies them.
    pub fn new(selector: KeySelector) -> Self {
        Self {
            selector,
            hasher: RandomState::new(),
            part: 0,
            reached: Moment {
                revision: 0,
                time: Timestamp::UNIX_EPOCH,
            },
            keys: HashMap::new(),
            changes: HashMap::new(),
            folders: HashMap::new(),
            may_have_missed_mark: false,
        }
    }

    /// The last moment that has been searched.
    pub fn reached(&self) -> Moment {
        self.reached
    }

    /// The number of selected keys at that moment.
    pub fn remaining(&self) -> usize {
        self.keys.len()
    }

    /// True if the selected namespace was changed in a form that can't be decrypted. That change may
    /// have begun its deletion. Its key is removed only after all objects in it.
    pub fn may_have_missed_mark(&self) -> bool {
        self.may_have_missed_mark
    }

    /// Goes on at a snapshot to which no segment leads. The keys that it lacks were deleted in
    /// between. `part` must not be lower than before, and is returned in the deletions that follow.
    ///
    /// # Errors
    /// The snapshot can't be read, or is damaged. The search is then as before.
    pub fn skip_to<R: ReadAt>(
        &mut self,
        image: &Image<R>,
        time: Timestamp,
        part: usize,
    ) -> Result<(), SnapshotError> {
        let (revision, buckets) = (current_revision(image)?, image.buckets()?);
        let mut entries = image.entries(find_bucket(&buckets, BucketName::Key)?);
        let mut keys = HashMap::new();
        while let Some(entry) = entries.next()? {
            let change = change_of(&entry)?;
            if !self.selector.matches(change.key) {
                continue;
            }
            let hash = self.hasher.hash_one(change.key);
            if self
                .selector
                .is_lasting(revision_of(&entry)?.is_tombstone, &change)
            {
                keys.insert(hash, self.new_key(change.key, time));
            } else {
                keys.remove(&hash);
            }
        }
        for (hash, key) in &mut keys {
            match self.keys.remove(hash) {
                Some(known) => *key = known,
                None => self.changes.entry(key.folder).or_default().created += 1,
            }
        }
        for gone in mem::replace(&mut self.keys, keys).into_values() {
            self.note_deleted(gone);
        }
        self.advance(Moment { revision, time }, false);
        self.part = part;
        Ok(())
    }

    /// Searches the revisions of a segment that are new.
    ///
    /// # Errors
    /// The segment is damaged.
    pub fn append(&mut self, segment: &Segment<'_>) -> Result<(), SegmentError> {
        let known = self.reached.revision;
        for revision in segment.revisions.iter().filter(|it| it.number > known) {
            let time = revision.window.arrived;
            for row in revision.rows() {
                let (key, value) = row?;
                if let Ok(change) = KeyValueRef::parse(value) {
                    self.note(time, key.is_tombstone, &change);
                }
            }
            let revision = revision.number;
            self.advance(Moment { revision, time }, true);
        }
        Ok(())
    }

    fn new_key(&self, key: &[u8], first_seen: Timestamp) -> Key {
        let folder = self.hasher.hash_one(self.selector.folder_of(key));
        Key { folder, first_seen }
    }

    fn note(&mut self, time: Timestamp, is_removal: bool, change: &KeyValueRef<'_>) {
        if !self.selector.matches(change.key) {
            return;
        }
        let hash = self.hasher.hash_one(change.key);
        if !self.selector.is_lasting(is_removal, change) {
            // A key that only gets a lease is still there.
            let gone = self.keys.remove(&hash).filter(|_| change.lease == 0);
            gone.into_iter().for_each(|key| self.note_deleted(key));
        } else if !self.keys.contains_key(&hash) {
            let key = self.new_key(change.key, time);
            self.keys.insert(hash, key);
            self.changes.entry(key.folder).or_default().created += 1;
        } else if self.selector.is_encrypted_namespace(change) {
            self.may_have_missed_mark = true;
        }
    }

    fn note_deleted(&mut self, key: Key) {
        let change = self.changes.entry(key.folder).or_default();
        change.deleted += 1;
        change.oldest = change.oldest.into_iter().chain([key.first_seen]).min();
    }

    /// Hands the changes that have led to this moment to their folders.
    fn advance(&mut self, moment: Moment, is_recorded: bool) {
        let before = mem::replace(&mut self.reached, moment);
        for (folder, change) in mem::take(&mut self.changes) {
            let folder = self.folders.entry(folder).or_default();
            if let Some(oldest) = change.oldest {
                let deletion = Deletion {
                    part: self.part,
                    before: before.revision,
                    began: if is_recorded { moment } else { before }.time,
                    ended: moment.time,
                    keys: change.deleted,
                    is_recorded,
                };
                folder.delete(deletion, moment.time.duration_since(oldest));
            }
            folder.create(change.created);
        }
    }

    pub fn finish(self) -> Deletions {
        Deletions::of(self.folders.into_values())
    }
}
