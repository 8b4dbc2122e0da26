//! Checks the data that members are going to start on. Read-only.

use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_formats::datadir::DATABASE;
use etcdha_formats::snapshot::StoredCluster;
use etcdha_host::data_search::data_directories;
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_model::{ClusterId, MemberId, MemberSpec, NodeName, RefusalId};
use jiff::Timestamp;

use crate::{Cluster, ObserveError, Refusal};

/// A member with the data of another cluster would serve that cluster. `remedy` says how to get
/// rid of such data.
pub(super) fn ensure_one_cluster<'a>(
    mut hosts: impl Iterator<Item = (&'a NodeName, ClusterId)>,
    remedy: &str,
) -> Result<(), Refusal> {
    let Some((first, cluster)) = hosts.next() else {
        return Ok(());
    };
    let Some((other, _)) = hosts.find(|(_, other)| *other != cluster) else {
        return Ok(());
    };
    let what = format!("the data on {first} and on {other} belongs to different clusters");
    let fix = format!("{remedy}; etcdha status shows which cluster the others belong to");
    Err(Refusal::new(RefusalId::TwoClusters, what, fix))
}

/// Returns the members as the most advanced of these data directories lists them, because a stopped
/// member may have missed a change. The cluster file may also have hosts that have never joined.
pub(super) fn latest_membership<'a>(
    directories: impl Iterator<Item = (Node, &'a Path)>,
) -> Result<Option<StoredCluster>, FileError> {
    let mut found = Vec::new();
    for (node, directory) in directories {
        found.extend(node.stored_cluster(&directory.join(DATABASE))?);
    }
    found.retain(|stored| !stored.members.is_empty());
    Ok(found.into_iter().max_by_key(|stored| stored.index))
}

/// Returns true if the members are known, and this one is not among them.
pub(super) fn is_removed(membership: Option<&StoredCluster>, id: MemberId) -> bool {
    membership.is_some_and(|stored| stored.members.iter().all(|it| it.id != id.0))
}

/// Refuses to start a member on `directory` if it may have used another directory since.
///
/// Only the lost files said where its data is, and people leave the old directory behind when they
/// move the data to another disk or restore it by hand. The operator has to choose, because a copy
/// of old data has a late time, and restored data has a low raft index.
pub(super) fn ensure_last_used(
    spec: &Cluster,
    member: &MemberSpec,
    directory: &Path,
) -> Result<(), ObserveError> {
    let node = spec.node(member);
    let Some(named) = FoundData::read(&node, directory)? else {
        return Ok(());
    };
    let urls = [
        spec.peer_url(member).to_string(),
        spec.client_url(member).to_string(),
    ];
    for other in data_directories(node.path("/"))? {
        if let Some(other) = FoundData::read(&node, &other)?
            && other.may_follow(&named, &urls)
        {
            let name = &member.name;
            let what = format!(
                "{name} would start on the data in {named}, but may have run last on that in {other}"
            );
            let (named, other) = (named.directory.display(), other.directory.display());
            let fix = format!(
                "keep the data with the higher raft index, unless you have restored the other from \
                 a snapshot. To keep {named}, rename {other}/member. To keep {other}, rename \
                 {named}/member, and set dataDir: {other} for {name} in the cluster file"
            );
            return Err(Refusal::new(RefusalId::EtcdManifestDiffers, what, fix).into());
        }
    }
    Ok(())
}

/// What could be read of a data directory.
struct FoundData {
    directory: PathBuf,
    /// The device and the inode of its database, which a link or a second mount does not change.
    file: (u64, u64),
    modified: Option<Timestamp>,
    stored: Option<StoredCluster>,
    /// The member that its log names.
    owner: Option<(MemberId, ClusterId)>,
}

impl FoundData {
    /// Returns `None` if the directory has no database.
    fn read(node: &Node, directory: &Path) -> Result<Option<Self>, FileError> {
        let database = directory.join(DATABASE);
        let Some(file) = stat::at(node.path(&database))? else {
            return Ok(None);
        };
        Ok(Some(Self {
            directory: directory.to_owned(),
            file: (file.device, file.inode),
            modified: file.modified.and_then(|time| time.try_into().ok()),
            stored: node.stored_cluster(&database)?,
            owner: node.log_identity(&directory.join("member/wal"))?,
        }))
    }

    /// Returns true if the member with these URLs may have run on this data after `named`.
    fn may_follow(&self, named: &Self, urls: &[String]) -> bool {
        if self.file == named.file {
            return false;
        }
        let is_later = self.modified > named.modified;
        let Some(stored) = &self.stored else {
            return is_later
                && self
                    .owner
                    .zip(named.owner)
                    .is_none_or(|(own, named)| own == named);
        };
        // A host may also have the data of a second etcd, or a copy of another member's.
        let is_own = stored.members.iter().any(|listed| {
            let mut listed_urls = listed.peer_urls.iter().chain(&listed.client_urls);
            listed_urls.any(|url| urls.contains(url))
                && self.owner.is_none_or(|(id, _)| id.0 == listed.id)
        });
        // The indexes of different clusters can't be compared.
        let is_ahead = self.owner == named.owner
            && named
                .stored
                .as_ref()
                .is_none_or(|it| stored.index > it.index);
        // A copy that was made as a precaution is later too, but has the same contents.
        is_own && self.stored != named.stored && (is_later || is_ahead)
    }
}

impl fmt::Display for FoundData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (", self.directory.display())?;
        match &self.stored {
            Some(stored) => write!(f, "raft index {}", stored.index)?,
            None => f.write_str("its database can't be read")?,
        }
        if let Some(time) = self.modified {
            write!(f, ", modified at {time:.0}")?;
        }
        f.write_str(")")
    }
}

#[cfg(test)]
mod tests {
    use etcdha_formats::datadir::schema::MemberJson;

    use super::*;

    const URL: &str = "https://192.0.2.1:2380";

    /// Returns data of member 1, in a database that can't be read if it has no index.
    fn data(cluster: u64, index: Option<u64>, second: u32) -> FoundData {
        let member = format!(r#"{{"id":1,"peerURLs":["{URL}"]}}"#);
        FoundData {
            directory: "/data".into(),
            file: (0, second.into()),
            modified: Timestamp::from_second(second.into()).ok(),
            stored: index.map(|index| StoredCluster {
                index,
                members: vec![MemberJson::parse(member.as_bytes()).unwrap()],
                ..StoredCluster::default()
            }),
            owner: Some((MemberId(1), ClusterId(cluster))),
        }
    }

    #[test]
    fn either_a_later_time_or_a_higher_index_puts_the_named_data_in_doubt() {
        let named = data(7, Some(100), 50);
        let cases = [
            ("moved data", data(7, Some(200), 60), true),
            ("data that was restored by hand", data(8, Some(9), 60), true),
            (
                "data that an old copy has replaced",
                data(7, Some(200), 40),
                true,
            ),
            ("later data that is damaged", data(7, None, 60), true),
            ("data that was left behind", data(7, Some(9), 40), false),
            ("data from before a restore", data(6, Some(200), 40), false),
            ("an exact copy", data(7, Some(100), 60), false),
            (
                "the same file while etcd runs",
                data(7, Some(101), 50),
                false,
            ),
            ("damaged data of a second etcd", data(8, None, 60), false),
        ];
        for (case, other, expected) in cases {
            assert_eq!(
                other.may_follow(&named, &[URL.to_owned()]),
                expected,
                "{case}"
            );
        }
        let other_url = "https://192.0.2.1:2382".to_owned();
        assert!(!data(8, Some(200), 60).may_follow(&named, &[other_url]));
    }
}
