//! Lists the Nodes of Kubernetes in a snapshot. Their names come from the keys alone, so their
//! values may be encrypted.

use std::collections::{BTreeMap, BTreeSet};

use super::SnapshotError;
use super::history::KubeSystem;
use super::meta_bucket::find_bucket;
use super::status::{change_of, revision_of};
use crate::datadir::bolt::{Image, ReadAt};
use crate::datadir::schema::BucketName;

/// Kubernetes supports 5,000 Nodes, so only other data has this many.
const MAX_NODES: usize = 100_000;

/// Returns the names of the Nodes in the cluster that has this `kube-system`.
///
/// # Errors
/// The snapshot can't be read, or is damaged.
pub fn node_names<R: ReadAt>(
    image: &Image<R>,
    kube_system: &KubeSystem,
) -> Result<BTreeSet<String>, SnapshotError> {
    // Nodes are stored under their name of before Kubernetes 1.0.
    let prefix = kube_system
        .key
        .replace("/namespaces/kube-system", "/minions/");
    let found = live_values(image, |key, _| Some(key.strip_prefix(&prefix)?.to_owned()))?;
    Ok(found.into_iter().collect())
}

/// Returns what `decode` makes of the last value of each key that is not deleted, ordered by key. It
/// returns `None` for a key that is not wanted.
pub(super) fn live_values<R: ReadAt, T>(
    image: &Image<R>,
    decode: impl Fn(&str, &[u8]) -> Option<T>,
) -> Result<Vec<T>, SnapshotError> {
    let buckets = image.buckets()?;
    let mut entries = image.entries(find_bucket(&buckets, BucketName::Key)?);
    let mut found = BTreeMap::new();
    while let Some(entry) = entries.next()? {
        let change = change_of(&entry)?;
        let Ok(key) = str::from_utf8(change.key) else {
            continue;
        };
        found.remove(key);
        if !revision_of(&entry)?.is_tombstone && found.len() < MAX_NODES {
            found.extend(decode(key, change.value).map(|it| (key.to_owned(), it)));
        }
    }
    Ok(found.into_values().collect())
}
