//! What a member's database says about its cluster: the members, raft's voters and the release.
//!
//! Format: etcd's `server/storage/schema/membership.go` and `confstate.go`.

use serde::{Deserialize, Serialize};

use super::error::SnapshotError;
use super::meta_bucket::MetaBucket;
use crate::datadir::bolt::{BoltError, Image, ReadAt};
use crate::datadir::schema::{BucketName, ConfState, MemberJson};

/// etcd records this version until it knows the releases of all members.
const UNDECIDED: (u64, u64) = (3, 0);

/// The small buckets of a database, which can be read while its member runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StoredCluster {
    /// The index of the last raft entry whose effect has been written.
    pub index: u64,
    pub members: Vec<MemberJson>,
    /// Raft's voters and learners. etcd writes them from 3.5 on, when the members change.
    pub raft: Option<ConfState>,
    /// The oldest minor release that starts on this data.
    pub oldest_release: Option<(u64, u64)>,
    /// The target of a downgrade that etcd has not ended yet, such as `3.5.0`.
    pub downgrade: Option<String>,
}

#[derive(Deserialize)]
struct Downgrade {
    #[serde(rename = "target-version")]
    target: String,
    enabled: bool,
}

impl StoredCluster {
    /// # Errors
    /// One of the buckets is missing or damaged.
    pub fn read<R: ReadAt>(image: &Image<R>) -> Result<Self, SnapshotError> {
        let meta = MetaBucket::read(image, &image.buckets()?)?;
        let mut stored = Self {
            index: meta.consistent_index.unwrap_or(0),
            members: Self::members_in(image)?,
            raft: meta.conf_state,
            ..Self::default()
        };
        let mut cluster_version = None;
        visit(image, BucketName::Cluster, |key, value| match key {
            b"clusterVersion" => cluster_version = minor_release(value),
            b"downgrade" => stored.downgrade = enabled_downgrade(value),
            _ => {}
        })?;
        let storage_version = meta
            .storage_version
            .and_then(|text| minor_release(text.as_bytes()));
        // A downgrade lowers the cluster's version before that of the storage. Without one, a higher
        // storage version is left over from a restored snapshot, and etcd 3.5 does not read it.
        let is_ignored =
            stored.downgrade.is_none() && cluster_version.is_some_and(|it| it <= (3, 5));
        stored.oldest_release = cluster_version.max(storage_version.filter(|_| !is_ignored));
        Ok(stored)
    }

    /// Returns the IDs of the voting members. The list of members may have entries that raft has
    /// removed, so raft's own list is preferred, unless it lacks one of the `expected` members.
    pub fn voters(&self, expected: &[u64]) -> Vec<u64> {
        match &self.raft {
            Some(raft) if expected.iter().all(|id| raft.voters.contains(id)) => raft.voters.clone(),
            _ => {
                let listed = self.members.iter().filter(|member| !member.is_learner);
                listed.map(|member| member.id).collect()
            }
        }
    }

    /// Reads only the members, which may be intact in an otherwise damaged database.
    ///
    /// # Errors
    /// Their bucket is damaged.
    pub fn members_in<R: ReadAt>(image: &Image<R>) -> Result<Vec<MemberJson>, BoltError> {
        let mut members = Vec::new();
        visit(image, BucketName::Members, |_, value| {
            members.extend(MemberJson::parse(value));
        })?;
        Ok(members)
    }
}

fn visit<R: ReadAt>(
    image: &Image<R>,
    name: BucketName,
    mut note: impl FnMut(&[u8], &[u8]),
) -> Result<(), BoltError> {
    for bucket in image.buckets()? {
        if BucketName::parse(&bucket.name) == Some(name) {
            let mut entries = image.entries(&bucket);
            while let Some(entry) = entries.next()? {
                note(entry.key, entry.value);
            }
        }
    }
    Ok(())
}

fn minor_release(value: &[u8]) -> Option<(u64, u64)> {
    let version = semver::Version::parse(str::from_utf8(value).ok()?).ok()?;
    Some((version.major, version.minor)).filter(|minor| *minor != UNDECIDED)
}

fn enabled_downgrade(value: &[u8]) -> Option<String> {
    let downgrade: Downgrade = serde_json::from_slice(value).ok()?;
    downgrade.enabled.then_some(downgrade.target)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_undecided_version_and_an_ended_downgrade_do_not_count() {
        assert_eq!(minor_release(b"3.6.0"), Some((3, 6)));
        assert_eq!(minor_release(b"3.0.0"), None);
        let enabled = br#"{"target-version":"3.5.0","enabled":true}"#;
        assert_eq!(enabled_downgrade(enabled).as_deref(), Some("3.5.0"));
        assert_eq!(
            enabled_downgrade(br#"{"target-version":"","enabled":false}"#),
            None
        );
    }

    proptest! {
        #[test]
        fn arbitrary_values_never_panic(value: Vec<u8>) {
            let _ = (minor_release(&value), enabled_downgrade(&value));
        }
    }
}
