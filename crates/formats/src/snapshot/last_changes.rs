//! Compares the last changes in a file with those that a member reports.

use super::error::SnapshotError;
use super::meta_bucket::find_bucket;
use super::status::{change_of, revision_of};
use crate::datadir::bolt::{Image, ReadAt};
use crate::datadir::schema::{BucketName, KeyValueRef};

/// True if exactly these changes follow a revision. Each is an `mvccpb.KeyValue`, with `true` for a
/// delete. Only the end of the file's history is read, so a long list may be missed.
///
/// # Errors
/// The source fails, or the file is damaged.
pub fn has_changes<R: ReadAt>(
    image: &Image<R>,
    after: i64,
    changes: &[(bool, Vec<u8>)],
) -> Result<bool, SnapshotError> {
    let buckets = image.buckets()?;
    let mut expected = changes.iter();
    let mut has_seen_earlier = false;
    for mut section in image.tail(find_bucket(&buckets, BucketName::Key)?)? {
        while let Some(entry) = section.next()? {
            let revision = revision_of(&entry)?;
            if revision.main <= after {
                has_seen_earlier = true;
                continue;
            }
            // A delete is stored without its revision.
            let stored = KeyValueRef {
                mod_revision: revision.main,
                ..change_of(&entry)?
            };
            let is_same = expected.next().is_some_and(|(is_delete, change)| {
                *is_delete == revision.is_tombstone
                    && KeyValueRef::parse(change).is_ok_and(|it| it == stored)
            });
            if !is_same {
                return Ok(false);
            }
        }
    }
    Ok(has_seen_earlier && expected.next().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SNAPSHOT: &[u8] =
        include_bytes!("../../../../tests/data/snapshots/etcd-3.5-nocompact.snapshot.db");

    #[test]
    fn a_missing_additional_or_different_change_is_noticed() {
        let image = Image::open(SNAPSHOT).unwrap();
        let buckets = image.buckets().unwrap();
        let mut entries = image.entries(find_bucket(&buckets, BucketName::Key).unwrap());
        let mut stored = Vec::new();
        while let Some(entry) = entries.next().unwrap() {
            let revision = revision_of(&entry).unwrap();
            let mut change = entry.value.to_vec();
            if revision.is_tombstone {
                // The field `mod_revision`, as a watch adds it. Its value takes one byte here.
                change.extend([3 << 3, u8::try_from(revision.main).unwrap()]);
            }
            stored.push((revision.main, (revision.is_tombstone, change)));
        }
        let after = stored.last().unwrap().0 - 1;
        let last = stored.into_iter().filter(|(main, _)| *main > after);
        let last = Vec::from_iter(last.map(|(_, change)| change));
        let agrees = |changes: &[(bool, Vec<u8>)]| has_changes(&image, after, changes).unwrap();
        assert!(agrees(&last));
        assert!(!agrees(&last[1..]) && !agrees(&[&last[..], &last[..1]].concat()));
        let mut other = last.clone();
        // The first byte of the key.
        other[0].1[2] ^= 1;
        assert!(!agrees(&other));
    }
}
