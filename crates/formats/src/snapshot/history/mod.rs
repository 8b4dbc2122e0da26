//! Says whose data a backup has: how it relates to a cluster, or to a later backup.
//!
//! A name proves nothing, because every kubeadm cluster is called `kubernetes`. etcd's cluster id
//! changes with a restore, and stays the same when a member starts again on an empty disk. So the
//! data itself is compared first, and the members, the CAs and the revisions decide the rest.
//! `origin.rs` reads that from the data, `relation.rs` compares two states, and `placement.rs` sorts
//! all backups of a location into histories.
//!
//! Invariant: nothing is written into the cluster for this, and missing evidence never leads to a
//! result that lets a backup be pruned sooner.

mod origin;
mod placement;
mod relation;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use jiff::Timestamp;
pub use origin::{DataOrigin, KubeSystem, OldestEntry};
pub use placement::{Placement, place};
pub use relation::{Relation, relation};
use serde::{Deserialize, Serialize};

use super::SnapshotRecord;

/// What is known about a backup, or about a cluster at one time. Any part may be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Evidence {
    /// The name from the cluster file.
    pub name: Option<String>,
    /// etcd's cluster id in hex.
    pub cluster_id: Option<String>,
    /// The peer URLs of all members.
    pub peer_urls: Vec<String>,
    /// The digest of each CA's and signing key's public half, by its name.
    pub signers: BTreeMap<String, String>,
    pub revision: Option<i64>,
    /// When the cluster had that revision.
    pub time: Option<Timestamp>,
    pub origin: DataOrigin,
}

impl Evidence {
    /// Returns what a snapshot's record says.
    pub fn of_record(record: &SnapshotRecord) -> Self {
        let members = record.cluster.members.iter();
        let trust = record.files.iter().flat_map(|files| files.trust.clone());
        Self {
            name: record.cluster.name.clone(),
            cluster_id: Some(record.cluster.id.clone()),
            peer_urls: members.flat_map(|it| it.peer_urls.clone()).collect(),
            // A revocation list changes in the ordinary life of a cluster.
            signers: trust
                .filter(|(name, _)| !name.starts_with("revocation list"))
                .collect(),
            revision: Some(record.revision),
            time: Some(record.taken_at),
            origin: record.origin.clone(),
        }
    }
}
