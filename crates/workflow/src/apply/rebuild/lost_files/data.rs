//! Checks the data that members are going to start on. Read-only.

use std::path::Path;

use etcdha_formats::snapshot::StoredCluster;
use etcdha_host::data_search::{DATABASE, data_directories};
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_model::{ClusterId, MemberSpec, NodeName, RefusalId};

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

/// Refuses to start a member on `directory` if it has used another directory since.
///
/// Only the lost files said where its data is, and people leave the old directory behind when they
/// move the data to another disk or restore it by hand.
pub(super) fn ensure_last_used(
    spec: &Cluster,
    member: &MemberSpec,
    directory: &Path,
) -> Result<(), ObserveError> {
    let (node, database) = (spec.node(member), directory.join(DATABASE));
    let Some(named) = stat::at(node.path(&database))? else {
        return Ok(());
    };
    for other in data_directories(node.path("/"))? {
        let other_database = other.join(DATABASE);
        let is_later = stat::at(node.path(&other_database))?.is_some_and(|found| {
            (found.device, found.inode) != (named.device, named.inode)
                && found.modified > named.modified
        });
        // A copy that was made as a precaution is later too, but has the same contents.
        if is_later
            && let Some(stored) = node.stored_cluster(&other_database)?
            && node.stored_cluster(&database)?.as_ref() != Some(&stored)
            && belongs_to(spec, member, &other, &stored)?
        {
            let (name, named, other) = (&member.name, directory.display(), other.display());
            let what = format!(
                "{name} would start on the data in {named}, but its data in {other} was written later"
            );
            let fix = format!(
                "set dataDir: {other} for {name} in the cluster file; or, if that data is not \
                 wanted, rename {other}/member"
            );
            return Err(Refusal::new(RefusalId::EtcdManifestDiffers, what, fix).into());
        }
    }
    Ok(())
}

/// A host may also have the data of a second etcd, or a copy of another member's.
fn belongs_to(
    spec: &Cluster,
    member: &MemberSpec,
    directory: &Path,
    stored: &StoredCluster,
) -> Result<bool, FileError> {
    let owner = spec
        .node(member)
        .log_identity(&directory.join("member/wal"))?;
    let (peer_url, client_url) = (
        spec.peer_url(member).to_string(),
        spec.client_url(member).to_string(),
    );
    Ok(stored.members.iter().any(|listed| {
        (listed.peer_urls.contains(&peer_url) || listed.client_urls.contains(&client_url))
            && owner.is_none_or(|(id, _)| id.0 == listed.id)
    }))
}
