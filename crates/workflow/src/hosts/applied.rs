//! Reads and writes the hosts' copies of the record of applied cluster files.

use std::path::PathBuf;

use etcdha_host::node::Node;
use etcdha_host::{files, parallel_map};
use etcdha_inventory::applied::AppliedState;
use etcdha_model::MemberSpec;
use etcdha_model::host::HOST_STATE;

use super::identity;
use crate::Cluster;

fn path() -> PathBuf {
    PathBuf::from(HOST_STATE).join("applied.json")
}

/// Returns the newest copy that a host has, or an empty record.
pub fn read(spec: &Cluster) -> AppliedState {
    let copies = parallel_map(spec.all_but_workers(), |member| {
        Some((member, read_copy(&spec.node(member))?))
    });
    newest(spec, copies.into_iter().flatten().collect())
}

fn read_copy(node: &Node) -> Option<AppliedState> {
    let bytes = node.read(&path()).ok()??;
    let copy = serde_json::from_slice(&bytes);
    copy.inspect_err(|error| {
        tracing::warn!("{}: {} is skipped: {error}", node.name, path().display());
    })
    .ok()
}

/// A removed host may belong to another cluster or to somebody else by now, so its copy does not count.
fn newest(spec: &Cluster, mut copies: Vec<(&MemberSpec, AppliedState)>) -> AppliedState {
    copies.retain(|(_, copy)| {
        spec.members
            .iter()
            .any(|it| copy.addresses.contains(&it.address))
    });
    let is_removed = |member: &MemberSpec| {
        let others = copies.iter().filter(|(other, _)| other.name != member.name);
        others
            .flat_map(|(_, copy)| &copy.removed_hosts)
            .any(|it| it.is(member))
    };
    // Copies of different ages may each call the other's host removed.
    let newest = copies
        .iter()
        .max_by_key(|(member, copy)| (!is_removed(member), copy.sequence));
    newest.map(|(_, copy)| copy.clone()).unwrap_or_default()
}

/// Gives the record to each host that lacks it. One that fails gets it with the next change.
pub(crate) fn write(spec: &Cluster, state: &AppliedState) {
    let is_removed = |member: &MemberSpec| state.removed_hosts.iter().any(|it| it.is(member));
    let members = spec.all_but_workers().filter(|it| !is_removed(it));
    let outdated = parallel_map(members, |member| {
        (read_copy(&spec.node(member)).as_ref() != Some(state)).then_some(member)
    });
    // A record is plain data, so it always serializes.
    let text = serde_json::to_vec_pretty(state).unwrap_or_default();
    on_each(spec, outdated.into_iter().flatten(), |node| {
        files::ensure_dir(node.path(HOST_STATE), 0o700)?;
        files::write_atomic(node.path(path()), &text, 0o600)
    });
}

/// Deletes all copies, because the cluster has ended.
pub(crate) fn delete(spec: &Cluster) {
    on_each(spec, spec.all_but_workers(), |node| {
        files::remove(node.path(path()))
    });
}

fn on_each<'m>(
    spec: &Cluster,
    members: impl Iterator<Item = &'m MemberSpec>,
    change: impl Fn(&Node) -> Result<(), files::FileError> + Sync,
) {
    let results = parallel_map(&identity::reachable(spec, members), change);
    for error in results.into_iter().filter_map(Result::err) {
        tracing::warn!(
            "the record of the applied cluster file is outdated: {error}: {}",
            error.source
        );
    }
}

#[cfg(test)]
mod tests {
    use etcdha_inventory::applied::{Author, RemovedHost};

    use super::*;

    #[test]
    fn the_newest_copy_counts_unless_it_is_of_another_cluster_or_on_a_removed_host() {
        let spec = Cluster::from(etcdha_examples::spec_of(3));
        let [m1, m2, m3] = [0, 1, 2].map(|index| &spec.members[index]);
        let copy = |sequence| AppliedState {
            sequence,
            addresses: vec![m1.address],
            ..AppliedState::default()
        };
        let chosen = |copies| newest(&spec, copies).sequence;
        assert_eq!(chosen(vec![(m1, copy(1)), (m2, copy(3)), (m3, copy(2))]), 3);

        let of_another = AppliedState {
            addresses: vec!["192.0.2.1".parse().unwrap()],
            ..copy(9)
        };
        assert_eq!(chosen(vec![(m1, copy(1)), (m2, of_another)]), 1);

        let mut without_m3 = copy(2);
        without_m3.removed_hosts.push(RemovedHost {
            name: m3.name.clone(),
            address: Some(m3.address),
            author: Author {
                name: String::new(),
                at: jiff::Timestamp::UNIX_EPOCH,
            },
        });
        assert_eq!(chosen(vec![(m1, without_m3), (m3, copy(9))]), 2);
    }
}
