//! The headline, checks and notes that are printed around the plan's steps.

use std::path::PathBuf;

use etcdha_inventory::apiserver_manifest::FoundManifest;
use etcdha_inventory::restoring::{Digest, ObservedSnapshot, Restoring};
use etcdha_inventory::supervisor::MemberSupervisor;
use etcdha_model::NodeName;
use etcdha_steps::RestoredCluster;

use super::{ClusterRestore, preflight};
use crate::commands::restore::member::downgrade_note;
use crate::findings::v2_keys;
use crate::request::Request;

pub(super) fn headline(request: &ClusterRestore, count: usize) -> String {
    let members = match count {
        1 => "1 member".to_owned(),
        count => format!("{count} members"),
    };
    let file = request.snapshot.file_name().unwrap_or_default();
    // The snapshot on which a moment is built may be from before the mistake, and the moment not.
    let source = match request.backup.moment {
        Some(moment) => format!("revision {} of its backup", moment.revision),
        None => file.to_string_lossy().into_owned(),
    };
    format!(
        "replace the data of cluster {} ({members}) with {source}",
        request.spec.name
    )
}

pub(super) fn checked(observed: &Restoring, snapshot: &ObservedSnapshot) -> Vec<String> {
    let summary = &snapshot.summary;
    let mut checked = Vec::new();
    if snapshot.digest == Digest::Valid {
        checked.push(format!("SHA-256 {}… right", &snapshot.sha256[..16]));
    }
    checked.push(format!(
        "every page and all {} entries readable",
        summary.entries
    ));
    checked.push("names, addresses and files of every member".to_owned());
    checked.extend(
        observed
            .members
            .iter()
            .filter_map(preflight::describe_free_space),
    );
    checked
}

pub(super) fn notes(
    request: &ClusterRestore,
    observed: &Restoring,
    snapshot: &ObservedSnapshot,
    cluster: &RestoredCluster,
    is_verified: bool,
) -> Vec<String> {
    let summary = &snapshot.summary;
    let mut notes = Vec::new();
    if is_verified {
        return notes;
    }
    if request.is_recovery() {
        notes.push(format!("Snapshot: revision {}.", summary.revision));
    }
    notes.push(present_state(observed, cluster));
    let dropped = observed.dropped_v2_keys(cluster.cluster_id);
    if !dropped.is_empty() {
        notes.push(format!(
            "The cluster's {} will be lost: no snapshot contains them. They remain only in the \
             old data.",
            v2_keys::describe(&dropped)
        ));
    }
    notes.push(format!(
        "Revisions begin with {}, and all before it count as compacted: watches and informers from \
         before fail, so that clients list again. Otherwise they would wait for revisions they have \
         seen already, and silently miss changes.",
        cluster.first_revision
    ));
    notes.push(
        "Until the members' data is verified, any failure rolls everything back. After that there is \
         no rollback, but the old data is kept beside the new on every host."
            .to_owned(),
    );
    if snapshot.digest != Digest::Valid {
        notes.push("Nothing vouches for the values in this file (--skip-hash-check).".to_owned());
    }
    notes.extend(downgrade_note(snapshot));
    for alarm in &summary.alarms {
        notes.push(format!(
            "Dropped: alarm {} of member {:x}, which no longer exists.",
            alarm.kind(),
            alarm.member_id
        ));
    }
    if !request.without.is_empty() {
        let names: Vec<_> = request.without.iter().map(ToString::to_string).collect();
        notes.push(format!(
            "Left out for good: {}. The old etcd must never start there again; grow the cluster \
             afterwards: {}.",
            names.join(", "),
            Request::add(Vec::new())
        ));
    }
    notes.extend(super::bootstrap_guard::notes(observed));
    if observed.members.len() == 2 {
        notes.push("Two members vote: losing either stops writes. Grow at once.".to_owned());
    }
    let without = observed.apiservers.iter();
    let without = without.filter(|seen| matches!(seen.manifest, FoundManifest::None));
    let without: Vec<_> = without.map(|seen| seen.name.to_string()).collect();
    if !without.is_empty() {
        notes.push(format!(
            "No kube-apiserver in the manifest directory of {}: stop what else uses this etcd yourself.",
            without.join(", ")
        ));
    }
    let mut supervisors = observed.members.iter().map(|member| &member.supervisor);
    if supervisors.any(|supervisor| matches!(supervisor, Some(MemberSupervisor::Service { is_managed, .. }) if !is_managed)) {
        notes.push(
            "You stop and start the services yourself: the plan says when, and waits.".to_owned(),
        );
    }
    notes
}

/// Says where the cluster is now.
fn present_state(observed: &Restoring, cluster: &RestoredCluster) -> String {
    let old = observed.running.iter();
    let old = old.filter(|member| member.cluster_id != cluster.cluster_id);
    let furthest = old.max_by_key(|member| member.revision);
    match (furthest, observed.unreadable.first()) {
        (Some(member), _) => format!("Now: revision {} on {}.", member.revision.0, member.name),
        (None, Some(member)) => format!(
            "Now: {} runs, but does not tell its revision ({}).",
            member.name, member.error
        ),
        (None, None) => "Now: no member answers.".to_owned(),
    }
}

/// Old data of earlier restores.
pub(super) fn old_data_dirs(observed: &Restoring) -> Vec<(NodeName, PathBuf)> {
    let members = observed.members.iter();
    let old_data_dirs = members.filter_map(|member| Some((&member.name, member.data.as_ref()?)));
    old_data_dirs
        .flat_map(|(name, data)| {
            data.old_dirs
                .iter()
                .map(|path| (name.clone(), path.clone()))
        })
        .collect()
}
