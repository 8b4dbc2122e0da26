//! Checks the data that members are going to start on.
//!
//! The lost files were the only record of where a member's data is, and the cluster file may be
//! outdated. So the host's disks are searched for data that the member may have used later. Neither
//! times nor raft indexes prove which is current, so the operator chooses. The most advanced database
//! says who votes and who was removed.

use crate::request::Query;
use std::path::Path;

use etcdha_formats::snapshot::StoredCluster;
use etcdha_inventory::remains::{FoundData, MemberRemains};
use etcdha_manifest::etcd_declared::quota_in_effect;
use etcdha_model::{ClusterId, ClusterSpec, MemberId, MemberSpec, NodeName, Refusal, RefusalId};
use etcdha_model::{advice, bytes};

/// The infix in the names of directories beside a data directory.
pub const SIBLING_INFIX: &str = ".etcdha-";

/// A member with the data of another cluster would serve that cluster. `remedy` says how to get
/// rid of such data.
///
/// # Errors
/// `two-clusters`.
pub fn ensure_one_cluster<'a>(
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
    let fix = advice!(
        "{remedy}; {} shows which cluster the others belong to",
        Query::Status
    );
    Err(Refusal::new(RefusalId::TwoClusters, what, fix))
}

/// Refuses data that a member's quota does not hold, because its first write would raise the alarm that
/// stops all writes. `value` is that of the flag, and `place` says where it is set.
///
/// # Errors
/// `quota-too-small`.
pub fn ensure_fits_quota(
    name: &NodeName,
    size: u64,
    value: Option<&str>,
    place: &str,
) -> Result<(), Refusal> {
    let Some(quota) = quota_in_effect(value).filter(|quota| size >= *quota) else {
        return Ok(());
    };
    let what = format!(
        "the snapshot has {} of data, and {name} has a quota of {}, so it would accept no writes",
        bytes(size),
        bytes(quota)
    );
    let fix = format!(
        "raise the quota to {} or more: {place}",
        size.saturating_mul(2)
    );
    Err(Refusal::new(RefusalId::QuotaTooSmall, what, fix))
}

/// Returns the members as the most advanced of these databases lists them, because a stopped
/// member may have missed a change. The cluster file may also have hosts that have never joined.
pub fn latest_membership<'a>(
    databases: impl IntoIterator<Item = &'a StoredCluster>,
) -> Option<&'a StoredCluster> {
    let with_members = databases
        .into_iter()
        .filter(|stored| !stored.members.is_empty());
    with_members.max_by_key(|stored| stored.index)
}

/// Returns true if the members are known, and this one is not among them.
pub fn is_removed(membership: Option<&StoredCluster>, id: MemberId) -> bool {
    membership.is_some_and(|stored| stored.members.iter().all(|it| it.id != id.0))
}

/// Refuses to start a member on `directory` if it may have used another directory since.
///
/// Only the lost files said where its data is, and people leave the old directory behind when they
/// move the data to another disk or restore it by hand. The operator has to choose, because a copy
/// of old data has a late time, and restored data has a low raft index.
///
/// # Errors
/// `etcd-manifest-differs`, if another of the directories that were `found` may be the current one.
pub fn ensure_last_used(
    spec: &ClusterSpec,
    member: &MemberSpec,
    directory: &Path,
    found: &[FoundData],
) -> Result<(), Refusal> {
    let Some(named) = found.iter().find(|data| data.directory == directory) else {
        return Ok(());
    };
    let urls = urls_of(spec, member);
    let Some(other) = found.iter().find(|other| may_follow(other, named, &urls)) else {
        return Ok(());
    };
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
    Err(Refusal::new(RefusalId::EtcdManifestDiffers, what, fix))
}

/// Returns the most recent of a member's own data directories. What etcdha has set aside is not among
/// them, because the operator has agreed to replace that.
pub(super) fn latest_own<'a>(
    spec: &ClusterSpec,
    member: &MemberSpec,
    found: &'a [FoundData],
) -> Option<&'a FoundData> {
    let urls = urls_of(spec, member);
    let is_set_aside = |data: &FoundData| data.directory.to_string_lossy().contains(SIBLING_INFIX);
    let own = found
        .iter()
        .filter(|data| is_own(data, &urls) && !is_set_aside(data));
    own.max_by_key(|data| data.modified)
}

/// Returns renamed data of this member that may have writes which its data directory lacks. People
/// rename the data of a member that does not start, and a single member then starts again empty, with
/// the same IDs. A copy that was made as a precaution is never ahead of the original.
pub(super) fn latest_renamed<'a>(
    spec: &ClusterSpec,
    member: &MemberSpec,
    left: &'a MemberRemains,
) -> Option<&'a FoundData> {
    let urls = urls_of(spec, member);
    let may_be_ahead = |data: &&FoundData| match (&data.stored, &left.stored) {
        _ if !left.has_writes() => {
            is_own(data, &urls) || (data.stored.is_none() && data.owner.is_some())
        }
        _ if data.owner.is_none() || data.owner != left.owner => false,
        (Some(renamed), Some(present)) => renamed.index > present.index,
        (None, _) | (_, None) => true,
    };
    left.renamed
        .iter()
        .filter(may_be_ahead)
        .max_by_key(|data| data.modified)
}

fn urls_of(spec: &ClusterSpec, member: &MemberSpec) -> [String; 2] {
    [
        spec.peer_url(member).to_string(),
        spec.client_url(member).to_string(),
    ]
}

/// A host may also have the data of a second etcd, or a copy of another member's.
fn is_own(data: &FoundData, urls: &[String]) -> bool {
    let mut members = data.stored.iter().flat_map(|stored| &stored.members);
    members.any(|listed| {
        let mut listed_urls = listed.peer_urls.iter().chain(&listed.client_urls);
        listed_urls.any(|url| urls.contains(url))
            && data.owner.is_none_or(|(id, _)| id.0 == listed.id)
    })
}

/// Returns true if the member with these URLs may have run on `data` after `named`.
fn may_follow(data: &FoundData, named: &FoundData, urls: &[String]) -> bool {
    if data.file == named.file {
        return false;
    }
    let is_later = data.modified > named.modified;
    let Some(stored) = &data.stored else {
        let owners = data.owner.zip(named.owner);
        return is_later && owners.is_none_or(|(own, named)| own == named);
    };
    // The indexes of different clusters can't be compared.
    let is_ahead = data.owner == named.owner
        && named
            .stored
            .as_ref()
            .is_none_or(|it| stored.index > it.index);
    // A copy that was made as a precaution is later too, but has the same contents.
    is_own(data, urls) && data.stored != named.stored && (is_later || is_ahead)
}

#[cfg(test)]
mod tests {
    use etcdha_formats::datadir::schema::MemberJson;
    use jiff::Timestamp;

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
    fn renamed_data_counts_if_the_member_has_started_again_behind_it() {
        let spec = etcdha_examples::spec_of(3);
        let counts = |renamed: FoundData| {
            let present = data(7, Some(100), 50);
            let left = MemberRemains {
                data: etcdha_inventory::remains::MemberData::Intact,
                owner: present.owner,
                stored: present.stored,
                renamed: vec![renamed],
                ..MemberRemains::default()
            };
            latest_renamed(&spec, &spec.members[0], &left).is_some()
        };
        assert!(
            counts(data(7, Some(9000), 40)),
            "it is from before an empty start"
        );
        assert!(counts(data(7, None, 40)), "its log may have writes");
        assert!(!counts(data(7, Some(90), 60)), "it is a copy");
        assert!(
            !counts(data(6, Some(9000), 40)),
            "it is from before a restore"
        );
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
                may_follow(&other, &named, &[URL.to_owned()]),
                expected,
                "{case}"
            );
        }
        let other_url = "https://192.0.2.1:2382".to_owned();
        assert!(!may_follow(&data(8, Some(200), 60), &named, &[other_url]));
    }
}
