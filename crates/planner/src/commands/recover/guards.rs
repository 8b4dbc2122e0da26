//! The checks that refuse a recovery.

use std::collections::BTreeSet;
use std::path::Path;

use etcdha_formats::datadir::wal::{Effect, Fragment, LogEnd};
use etcdha_inventory::recovering::{Disk, RecoveryObservation};
use etcdha_model::{ClusterId, NodeName, Refusal, RefusalId, advice, bytes};

use super::Backup;
use super::history::fragments;
use crate::findings::v2_keys;
use crate::request::{Query, WorkflowRequest};

/// Checks that every running member can be asked. One that rejects this client may have a quorum,
/// and its log does not grow while nobody writes. It could not be verified after a restore, either.
///
/// # Errors
/// `user-needed`, `quorum-unknown`.
pub(super) fn ensure_not_rejected(observation: &RecoveryObservation) -> Result<(), Refusal> {
    observation.rejected.clone().map_or(Ok(()), Err)
}

/// Checks that the quorum is lost.
///
/// # Errors
/// A [`Refusal`] if there is a quorum, or it is unclear which cluster is meant.
pub(super) fn check(observation: &RecoveryObservation) -> Result<(), Refusal> {
    if observation.has_quorum {
        // It may be the quorum of a member that has bootstrapped its own cluster.
        let survivors = observation.survivors.iter();
        ensure_no_lone_member(&Vec::from_iter(
            survivors.map(|it| (&it.node, it.members.clone())),
        ))?;
        let fix = advice!(
            "replace the members that are down: {}",
            WorkflowRequest::ReplaceMember("NAME".into())
        );
        return Err(Refusal::new(
            RefusalId::QuorumLives,
            "a majority of the members works: nothing is lost",
            fix,
        ));
    }
    if let Some((node, why)) = &observation.unresponsive {
        let what = format!(
            "the log of {node} grows, so there is a leader, but its etcd can't be queried: {why}"
        );
        let fix = advice!(
            "name the files that it accepts: --cacert, --cert, --key; then {}",
            Query::Status
        );
        return Err(Refusal::new(RefusalId::QuorumUnknown, what, fix));
    }
    Ok(())
}

/// Checks that all disks are of one cluster, so that their data may be combined.
///
/// # Errors
/// A [`Refusal`] if they are not.
pub fn check_disks(disks: &[Disk]) -> Result<(), Refusal> {
    let with_data = disks.iter().filter(|it| it.has_data());
    let voters: Vec<_> = with_data
        .clone()
        .map(|it| (&it.node, it.voters()))
        .collect();
    ensure_no_lone_member(&voters)?;
    let refuse = |what: String| {
        let fix = "leave one of them out of the cluster file";
        Err(Refusal::new(RefusalId::TwoClusters, what, fix))
    };
    let clusters = with_data.filter_map(|it| Some((&it.node, it.log.identity?.cluster_id)));
    let clusters: Vec<_> = clusters.map(|(node, id)| (node, ClusterId(id))).collect();
    if let Some(((one, its), (other, others))) = find_pair(&clusters, |a, b| a.1 != b.1) {
        return refuse(format!(
            "{one} holds data of cluster {its}, and {other} of cluster {others}"
        ));
    }
    // A database does not know its cluster's id.
    for disk in disks.iter().filter(|it| it.log.identity.is_none()) {
        let own = disk.voters();
        let mut others = voters
            .iter()
            .filter(|it| !it.1.is_empty() && !own.is_empty());
        if let Some((other, _)) = others.find(|it| it.1.is_disjoint(&own)) {
            let node = &disk.node;
            return refuse(format!(
                "the data on {node} and on {other} has no member in common"
            ));
        }
    }
    let logs: Vec<_> = fragments(disks).collect();
    // A disk contradicts itself if etcd has cut committed entries off its log. The verdict says so.
    let differing = find_pair(&logs, |a, b| a.0.node != b.0.node && contradict(a.1, b.1));
    if let Some(((one, _), (other, _))) = differing {
        return refuse(format!(
            "{} and {} have committed different entries, so they were run as two clusters",
            one.node, other.node
        ));
    }
    Ok(())
}

/// Refuses to recover a cluster that has keys of the v2 API: a recovery passes through a snapshot.
///
/// # Errors
/// `v2-data`.
pub fn ensure_no_v2_keys(keys: &[String]) -> Result<(), Refusal> {
    if keys.is_empty() {
        return Ok(());
    }
    let what = format!(
        "the disks hold {}, which the recovered cluster would not have",
        v2_keys::describe(keys)
    );
    let fix = "add --drop-v2-keys; the old data is kept, and docs/reference/restore.md shows how to copy the \
               keys from there";
    Err(Refusal::new(RefusalId::V2Data, what, fix))
}

fn find_pair<T>(all: &[T], predicate: impl Fn(&T, &T) -> bool) -> Option<(&T, &T)> {
    let mut pairs = all.iter().flat_map(|a| all.iter().map(move |b| (a, b)));
    pairs.find(|(a, b)| predicate(a, b))
}

fn contradict(a: &Fragment, b: &Fragment) -> bool {
    let last = a.commit.min(b.commit).min(a.last()).min(b.last());
    let mut both = (a.first.max(b.first)..=last).filter_map(|index| a.get(index).zip(b.get(index)));
    both.any(|(a, b)| match (a.effect, b.effect) {
        (Effect::Request(ours), Effect::Request(theirs)) => a.term != b.term || ours != theirs,
        _ => a.term != b.term,
    })
}

/// On an empty disk, kubeadm's first member bootstraps its cluster again, with the same IDs but
/// none of the others' data. An empty set means that the members are unknown.
fn ensure_no_lone_member(members: &[(&NodeName, BTreeSet<u64>)]) -> Result<(), Refusal> {
    let found = find_pair(members, |alone, other| {
        alone.1.len() == 1 && other.1.len() != 1
    });
    let Some(((alone, _), (other, its))) = found else {
        return Ok(());
    };
    let its = if its.is_empty() {
        "damaged data that may be of another"
    } else {
        "a cluster of several"
    };
    let what = format!("{alone} holds a cluster of one member, and {other} {its}");
    let fix = format!(
        "if {alone} has started on an empty disk, add --started-empty {alone}; if {other} was removed \
         earlier, take it out of the cluster file"
    );
    Err(Refusal::new(RefusalId::TwoClusters, what, fix))
}

/// The refusal for when no history can be assembled, or none boots. `why` has one line per attempt.
pub fn nothing_left(why: &[String], backup: Option<&Backup>) -> Refusal {
    let mut what =
        "no disk has an intact database, or a log from the cluster's first entry on".into();
    if !why.is_empty() {
        what = format!(
            "etcd can't start from any of the remaining data\n{}",
            why.join("\n")
        );
    }
    let fix = match backup {
        Some(backup) => advice!("restore {}: {}", backup.describe(), backup.advice()),
        None => advice!(
            "restore the newest snapshot: {}",
            WorkflowRequest::restore(crate::request::Backup::in_file("FILE"))
        ),
    };
    Refusal::new(RefusalId::NothingLeft, what, fix)
}

/// Returns the members that the restored cluster won't have: those that the operator gives up, and
/// hosts without etcd's files.
///
/// # Errors
/// A [`Refusal`] for an unreachable host: only the operator can know that it does not keep running
/// the old cluster.
pub(super) fn left_out(
    observation: &RecoveryObservation,
    given_up: &[NodeName],
) -> Result<Vec<NodeName>, Refusal> {
    let is_not_given_up = |name: &&NodeName| !given_up.contains(name);
    let unreachable: Vec<_> = observation
        .unreachable
        .iter()
        .filter(is_not_given_up)
        .map(NodeName::as_str)
        .collect();
    if !unreachable.is_empty() {
        let what = format!(
            "{} can't be reached, and may still run the old cluster",
            unreachable.join(", ")
        );
        let fix = format!(
            "make sure that no etcd runs there again, then add --without {}",
            unreachable.join(",")
        );
        return Err(Refusal::new(RefusalId::HostNotGivenUp, what, fix));
    }
    let bare = observation
        .without_etcd_files
        .iter()
        .filter(is_not_given_up);
    Ok(given_up.iter().chain(bare).cloned().collect())
}

/// Checks that a log which ended at `before` has not grown while it was copied.
///
/// # Errors
/// `quorum-unknown`.
pub fn ensure_log_is_unchanged(
    node: &NodeName,
    before: LogEnd,
    now: LogEnd,
) -> Result<(), Refusal> {
    if now <= before {
        return Ok(());
    }
    let what = format!("the log of {node} grew while it was copied");
    let fix = advice!("the quorum may be back: {}", Query::Status);
    Err(Refusal::new(RefusalId::QuorumUnknown, what, fix))
}

/// # Errors
/// The copies of the disks do not fit into the directory `scratch`.
pub fn ensure_scratch_space(scratch: &Path, free: u64, needed: u64) -> Result<(), Refusal> {
    if free >= needed {
        return Ok(());
    }
    let what = format!(
        "{} has {} free, and the copies of the data need {}",
        scratch.display(),
        bytes(free),
        bytes(needed)
    );
    let fix = "free up space, or name another directory: --scratch DIR";
    Err(Refusal::new(RefusalId::DiskSpace, what, fix))
}

/// Returns the refusal for a database that has changed during every attempt to copy it.
pub fn database_keeps_changing(node: &NodeName) -> Refusal {
    let what = format!("the etcd on {node} keeps writing its database");
    Refusal::new(
        RefusalId::MemberRuns,
        what,
        "stop it there, and run this again",
    )
}
