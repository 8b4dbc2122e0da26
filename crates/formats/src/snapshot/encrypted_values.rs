//! Finds out which of Kubernetes' encryption keys the values in a snapshot need.
//!
//! An apiserver begins each value that it encrypts with the provider and the key's name in clear
//! text, such as `k8s:enc:aescbc:v1:key1:` (`pkg/server/options/encryptionconfig` in k8s.io/apiserver).
//!
//! Invariant: only live values count, because a key that was rotated out may remain in older
//! revisions. Nothing of a value but that beginning is kept.

use std::collections::BTreeSet;

use super::error::SnapshotError;
use super::keys::KeyScan;
use super::live_keys::LiveEntries;
use super::meta_bucket::{MetaBucket, find_bucket};
use super::progress::SharedProgress;
use super::sections::read_in_parallel;
use super::status::change_of;
use crate::datadir::bolt::{Bucket, Entries, Image, ReadAt};
use crate::datadir::schema::BucketName;

/// How every encrypted value begins.
pub(super) const ENCRYPTED: &[u8] = b"k8s:enc:";

/// The most bytes of a key's description, and of a directory.
const MAX_TEXT: usize = 512;

/// The most groups with encryption, and without, that one section records. A cluster has one for
/// each resource, so only other data has more.
const MAX_GROUPS: usize = 2000;

/// Live values of one resource that are stored in the same way.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ValueGroup {
    /// The first two parts of their etcd keys, as in `/registry/secrets`, or three for a resource
    /// with an API group, as in `/registry/example.com/widgets`.
    pub directory: String,
    /// The provider, its version and the key's name, as in `aescbc:v1:key1`; `None` if they are
    /// not encrypted.
    pub encryption_key: Option<String>,
}

/// Reads the whole `key` bucket, and groups its live values.
///
/// # Errors
/// The source fails, or the file is damaged.
pub fn value_groups<R: ReadAt + Sync>(
    image: &Image<R>,
) -> Result<BTreeSet<ValueGroup>, SnapshotError> {
    let buckets = image.buckets()?;
    let bucket = find_bucket(&buckets, BucketName::Key)?;
    groups_in(image, bucket, None, &SharedProgress::new(&|_| true))
}

/// Returns the encryption keys that live values need. `live` saves a pass if it is known already.
pub(super) fn encryption_keys<R: ReadAt + Sync>(
    image: &Image<R>,
    bucket: &Bucket,
    live: Option<LiveEntries>,
    progress: &SharedProgress<'_>,
) -> Result<Vec<String>, SnapshotError> {
    // The caller has reported these bytes once already.
    let is_wanted = |_| progress.report(0);
    let groups = groups_in(image, bucket, live, &SharedProgress::new(&is_wanted))?;
    let keys = groups.into_iter().filter_map(|group| group.encryption_key);
    Ok(BTreeSet::from_iter(keys).into_iter().collect())
}

fn groups_in<R: ReadAt + Sync>(
    image: &Image<R>,
    bucket: &Bucket,
    mut live: Option<LiveEntries>,
    progress: &SharedProgress<'_>,
) -> Result<BTreeSet<ValueGroup>, SnapshotError> {
    if live.is_none() {
        let scan = KeyScan {
            hash: false,
            ..KeyScan::hashing(&MetaBucket::default(), progress)
        };
        live = scan.read(image, bucket, image.page_set())?.0.live;
    }
    let live = live.unwrap_or_default();
    let read = |section: usize, entries: &mut Entries<'_, R>| {
        let mut groups = Groups::default();
        let mut cancel_check = progress.cancel_check();
        let mut number = live.start(section);
        while let Some(entry) = entries.next()? {
            if !cancel_check.add(entry.key_and_value.len()) {
                return Err(SnapshotError::Interrupted);
            }
            if live.contains(number) {
                let change = change_of(&entry)?;
                groups.add(change.key, change.value);
            }
            number += 1;
        }
        Ok(groups)
    };
    let (sections, _) = read_in_parallel(image, bucket, image.page_set(), read)?;
    let groups = sections
        .into_iter()
        .flat_map(|groups| groups.plain.into_iter().chain(groups.encrypted));
    Ok(groups.collect())
}

/// The groups of one section. They have separate limits, so that other data in the same etcd can't
/// crowd out the encrypted values.
#[derive(Default)]
struct Groups {
    plain: BTreeSet<ValueGroup>,
    encrypted: BTreeSet<ValueGroup>,
}

impl Groups {
    fn add(&mut self, key: &[u8], value: &[u8]) {
        let encryption_key = encryption_key_of(value);
        let groups = match encryption_key {
            Some(_) => &mut self.encrypted,
            None => &mut self.plain,
        };
        if groups.len() < MAX_GROUPS {
            groups.insert(ValueGroup {
                directory: directory_of(key),
                encryption_key,
            });
        }
    }
}

fn directory_of(key: &[u8]) -> String {
    let key = String::from_utf8_lossy(&key[..key.len().min(MAX_TEXT)]);
    // The key begins with a slash, so its first part is empty.
    let parts: Vec<_> = key.splitn(5, '/').collect();
    let has_api_group = parts.get(2).is_some_and(|part| part.contains('.'));
    let wanted = if has_api_group { 4 } else { 3 };
    // The last part is the object's own name.
    parts[..wanted.min(parts.len() - 1)].join("/")
}

pub(super) fn encryption_key_of(value: &[u8]) -> Option<String> {
    let rest = value.strip_prefix(ENCRYPTED)?;
    let rest = &rest[..rest.len().min(MAX_TEXT)];
    let mut colons = (0..rest.len()).filter(|index| rest[*index] == b':');
    let text = str::from_utf8(&rest[..colons.nth(2)?]).ok()?;
    (!text.contains(char::is_control)).then(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use proptest::prelude::*;
    use prost::Message;

    use super::*;
    use crate::datadir::bolt::Writer;
    use crate::datadir::schema::{KeyValue, RevisionKey};

    /// A database with these changes. One without a value is a deletion.
    fn database(changes: &[(String, Option<String>)]) -> Image<Vec<u8>> {
        let mut writer = Writer::new(Cursor::new(Vec::new()), 512).unwrap();
        writer.bucket(b"key", 0).unwrap();
        for (main, (key, value)) in (2..).zip(changes) {
            let revision = RevisionKey {
                main,
                sub: 0,
                is_tombstone: value.is_none(),
            };
            let change = KeyValue {
                key: key.clone().into(),
                value: value.clone().unwrap_or_default().into(),
                ..KeyValue::default()
            };
            let encoded = change.encode_to_vec();
            writer.put(&revision.encode(), &encoded).unwrap();
        }
        Image::open(writer.finish().unwrap().0.into_inner()).unwrap()
    }

    #[test]
    fn a_directory_names_the_resource() {
        for (key, expected) in [
            ("/registry/secrets/default/a.b", "/registry/secrets"),
            ("/registry/namespaces/default", "/registry/namespaces"),
            (
                "/registry/a.example/widgets/ns/w",
                "/registry/a.example/widgets",
            ),
            ("/registry/health", "/registry"),
            ("compact_rev_key", ""),
        ] {
            assert_eq!(directory_of(key.as_bytes()), expected);
        }
    }

    #[test]
    fn nothing_after_the_name_of_the_key_is_kept() {
        let key_of = |value: &str| encryption_key_of(value.as_bytes());
        assert_eq!(key_of("k8s:enc:kms:v2:vault:x:y").unwrap(), "kms:v2:vault");
        assert_eq!(key_of("k8s:enc:aescbc:v1:cut off"), None);
        assert_eq!(key_of("k8s\0plain"), None);
    }

    proptest! {
        #[test]
        fn only_the_last_value_of_each_key_counts(
            changes in proptest::collection::vec((0..30, proptest::option::of(0..200)), 0..300),
        ) {
            let mut last = std::collections::BTreeMap::new();
            last.extend(changes.iter().copied());
            let expected: BTreeSet<_> = last
                .into_values()
                .flatten()
                .map(|number| ValueGroup {
                    directory: "/registry/secrets".to_owned(),
                    encryption_key: Some(format!("aescbc:v1:key{number}")),
                })
                .collect();
            let changes: Vec<_> = changes
                .iter()
                .map(|(name, number)| {
                    let value = number.map(|number| format!("k8s:enc:aescbc:v1:key{number}:data"));
                    (format!("/registry/secrets/default/{name}"), value)
                })
                .collect();
            prop_assert_eq!(value_groups(&database(&changes)).unwrap(), expected);
        }

        #[test]
        fn arbitrary_entries_never_panic(
            key in proptest::collection::vec(any::<u8>(), 0..600),
            value in proptest::collection::vec(any::<u8>(), 0..600),
        ) {
            Groups::default().add(&key, &[ENCRYPTED, &value].concat());
        }
    }
}
