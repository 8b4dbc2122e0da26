//! Lists the Nodes of Kubernetes in a snapshot. Only keys are read, so their values may be encrypted.

use std::collections::BTreeSet;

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
    let buckets = image.buckets()?;
    let mut entries = image.entries(find_bucket(&buckets, BucketName::Key)?);
    let mut names = BTreeSet::new();
    while let Some(entry) = entries.next()? {
        let name = change_of(&entry)?.key.strip_prefix(prefix.as_bytes());
        let Some(name) = name.and_then(|name| str::from_utf8(name).ok()) else {
            continue;
        };
        if revision_of(&entry)?.is_tombstone {
            names.remove(name);
        } else if names.len() < MAX_NODES {
            names.insert(name.to_owned());
        }
    }
    Ok(names)
}
