//! Reads the history that a snapshot has since its last compaction.
//!
//! Revisions have no times there, so a deletion is told from the next one by its shape: it ends when a
//! selected key is written, and a request that deletes several keys is a deletion of its own. The
//! segments of a continuous backup do have times, and `segments/deletion.rs` searches those.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::io;

use zeroize::Zeroizing;

use super::{Selected, Selection};
use crate::datadir::bolt::{Image, ReadAt};
use crate::datadir::schema::{BucketName, KeyValueRef};
use crate::snapshot::meta_bucket::find_bucket;
use crate::snapshot::objects::StorageKeys;
use crate::snapshot::status::{change_of, revision_of};
use crate::snapshot::{MetaBucket, SnapshotError, current_revision};

/// The most keys that one run brings back.
pub const MAX_KEYS: usize = 500_000;

/// A key, and the place of its value in the snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredKey {
    pub key: Box<[u8]>,
    pub has_lease: bool,
    offset: u64,
    length: usize,
}

impl StoredKey {
    /// # Errors
    /// The snapshot can't be read, or has changed.
    pub fn value(&self, snapshot: &impl ReadAt) -> io::Result<Zeroizing<Vec<u8>>> {
        let mut row = Zeroizing::new(vec![0; self.length]);
        snapshot.read_exact_at(&mut row, self.offset)?;
        match KeyValueRef::parse(&row) {
            Ok(change) if *change.key == *self.key => Ok(change.value.to_vec().into()),
            _ => Err(io::Error::other("the snapshot has changed")),
        }
    }

    /// Returns the key for a message.
    pub fn shown(&self) -> String {
        String::from_utf8_lossy(&self.key).into_owned()
    }
}

/// Returns the keys that a selection needs, as they were at a revision. It is `None` if they are more than
/// [`MAX_KEYS`].
///
/// # Errors
/// The source fails, or the file is damaged.
pub fn keys_at<R: ReadAt>(
    image: &Image<R>,
    revision: i64,
    selection: &Selection,
) -> Result<Option<Vec<StoredKey>>, SnapshotError> {
    let buckets = image.buckets()?;
    let mut entries = image.entries(find_bucket(&buckets, BucketName::Key)?);
    let mut keys = BTreeMap::<Box<[u8]>, _>::new();
    while let Some(entry) = entries.next()? {
        let (at, change) = (revision_of(&entry)?, change_of(&entry)?);
        if at.main > revision {
            break;
        } else if at.is_tombstone {
            keys.remove(change.key);
        } else if selection.needs(change.key) {
            let place = (change.lease != 0, entry.value_offset(), entry.value.len());
            keys.insert(change.key.into(), place);
            if keys.len() > MAX_KEYS {
                return Ok(None);
            }
        }
    }
    let stored = |(key, (has_lease, offset, length))| StoredKey {
        key,
        has_lease,
        offset,
        length,
    };
    Ok(Some(keys.into_iter().map(stored).collect()))
}

/// Some keys that were deleted together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PastDeletion {
    /// The last revision that has all of them.
    pub before: i64,
    pub keys: usize,
    /// How many of them were not created again.
    pub missing: usize,
}

/// What a snapshot knows of the selected keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The first and the last revision that can be read.
    pub oldest: i64,
    pub newest: i64,
    /// The earliest comes first.
    pub deletions: Vec<PastDeletion>,
    /// True if the last deletion of a namespace had begun before the oldest revision. It is not listed.
    pub is_last_cut_off: bool,
    /// True if the selected namespace is being deleted at the end, or is gone.
    pub ends_in_deletion: bool,
    /// The number of selected keys at the end, without those that come and go by themselves.
    pub remaining: usize,
    /// The revision before a selected key last got another value.
    pub before_last_edit: Option<i64>,
}

/// What a change means for the search.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Written,
    /// An object of Kubernetes counts as deleted from the moment at which it is marked for that.
    Deleted,
    /// The key has a lease, or belongs to a controller.
    Transient,
}

#[derive(Clone, Copy)]
enum KeyState {
    Present,
    DeletedAt(i64),
}

/// The deletions of one revision.
struct Removal {
    deletion: PastDeletion,
    /// True if a write has ended the deletion before it.
    follows_write: bool,
}

impl History {
    /// # Errors
    /// The source fails, or the file is damaged.
    pub fn read<R: ReadAt>(
        image: &Image<R>,
        selection: &Selection,
        storage_keys: &StorageKeys,
    ) -> Result<Self, SnapshotError> {
        let buckets = image.buckets()?;
        let mut search = Search::default();
        search.history.oldest = MetaBucket::read(image, &buckets)?.compacted().unwrap_or(1);
        search.history.newest = current_revision(image)?;
        let mut entries = image.entries(find_bucket(&buckets, BucketName::Key)?);
        while let Some(entry) = entries.next()? {
            let (at, change) = (revision_of(&entry)?, change_of(&entry)?);
            if !selection.names(change.key) {
                continue;
            }
            let effect = if at.is_tombstone {
                Effect::Deleted
            } else {
                effect_of_put(&change, selection, storage_keys)
            };
            if selection.is_own_namespace(change.key) && !at.is_tombstone {
                let is_compacted = at.main <= search.history.oldest;
                search.history.is_last_cut_off |= is_compacted;
                search.history.ends_in_deletion = effect == Effect::Deleted;
                // A run that was interrupted has created the namespace, but not all that was in it.
                let is_recreated = effect == Effect::Written && search.history.is_last_cut_off;
                if is_recreated && !is_compacted {
                    search.removals.clear();
                    search.keys.retain(|_, it| matches!(it, KeyState::Present));
                }
                search.history.is_last_cut_off &= effect == Effect::Deleted;
            }
            let is_object = selection.object_path(change.key).is_some();
            search.note(at.main, change.key, effect, is_object);
        }
        Ok(search.finish())
    }

    /// Returns the last deletion, which is taken for the loss.
    ///
    /// # Errors
    /// More keys are missing since an earlier one. The error has each that may be meant.
    pub fn loss(&self) -> Result<Option<PastDeletion>, Vec<PastDeletion>> {
        let Some((last, earlier)) = self.deletions.split_last() else {
            return Ok(None);
        };
        let larger = Vec::from_iter(earlier.iter().filter(|it| it.missing > last.keys).copied());
        if larger.is_empty() {
            Ok(Some(*last))
        } else {
            Err([larger, vec![*last]].concat())
        }
    }
}

fn effect_of_put(change: &KeyValueRef<'_>, selection: &Selection, keys: &StorageKeys) -> Effect {
    if change.lease != 0 {
        return Effect::Transient;
    }
    let object = selection.object_path(change.key);
    let object = object.and_then(|_| keys.open(change.key, change.value).ok()?.summary());
    let is_named_itself = matches!(selection.selected, Selected::Object { .. });
    match object {
        Some(object) if !is_named_itself && object.is_managed() => Effect::Transient,
        Some(object) if object.is_being_deleted => Effect::Deleted,
        _ => Effect::Written,
    }
}

/// Keys are known by their hashes, so that each takes the same memory.
#[derive(Default)]
struct Search {
    history: History,
    hasher: RandomState,
    keys: HashMap<u64, KeyState>,
    removals: Vec<Removal>,
    has_written: bool,
}

impl Search {
    fn note(&mut self, revision: i64, key: &[u8], effect: Effect, is_object: bool) {
        let hash = self.hasher.hash_one(key);
        match (self.keys.get(&hash).copied(), effect) {
            (Some(KeyState::Present), Effect::Written) => {
                self.history.before_last_edit = Some(revision - 1);
                // Controllers update an object while its neighbours are being deleted.
                self.has_written |= !is_object;
            }
            (state, Effect::Written) => {
                if let Some(KeyState::DeletedAt(at)) = state {
                    let index = self
                        .removals
                        .partition_point(|it| it.deletion.before < at - 1);
                    if let Some(Removal { deletion, .. }) = self.removals.get_mut(index) {
                        deletion.missing = deletion.missing.saturating_sub(1);
                    }
                }
                // A selection of this size is refused afterwards.
                if self.keys.len() < 4 * MAX_KEYS || state.is_some() {
                    self.keys.insert(hash, KeyState::Present);
                }
                self.history.remaining += 1;
                self.has_written = true;
            }
            (Some(KeyState::Present), _) => {
                self.history.remaining -= 1;
                self.keys.remove(&hash);
                if effect == Effect::Deleted && revision > self.history.oldest {
                    self.remove(revision);
                    // In a queue, there is no end to the keys that were deleted.
                    if self.keys.len() < 2 * MAX_KEYS {
                        self.keys.insert(hash, KeyState::DeletedAt(revision));
                    }
                }
            }
            _ => {}
        }
    }

    fn remove(&mut self, revision: i64) {
        let before = revision - 1;
        match self.removals.last_mut() {
            Some(last) if last.deletion.before == before => {
                last.deletion.keys += 1;
                last.deletion.missing += 1;
            }
            _ => self.begin(before),
        }
    }

    fn begin(&mut self, before: i64) {
        self.removals.push(Removal {
            deletion: PastDeletion {
                before,
                keys: 1,
                missing: 1,
            },
            follows_write: std::mem::take(&mut self.has_written),
        });
    }

    fn finish(mut self) -> History {
        let belong_together = |first: &Removal, next: &Removal| {
            !next.follows_write
                && match (first.deletion.keys, next.deletion.keys) {
                    (1, 1) => true,
                    (1, _) | (_, 1) => false,
                    _ => first.deletion.before + 1 == next.deletion.before,
                }
        };
        if !self.history.is_last_cut_off {
            let joined = self
                .removals
                .chunk_by(belong_together)
                .map(|parts| PastDeletion {
                    before: parts[0].deletion.before,
                    keys: parts.iter().map(|it| it.deletion.keys).sum(),
                    missing: parts.iter().map(|it| it.deletion.missing).sum(),
                });
            self.history.deletions = joined.collect();
        }
        self.history
    }
}
