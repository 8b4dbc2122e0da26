//! Finds out whose snapshot is to be restored, by comparing it with the hosts and the members that
//! answer.

use etcdha_inventory::backup_files::{KUBERNETES_SIGNER, signers_in};
use std::collections::{BTreeMap, BTreeSet};

use etcdha_formats::datadir::bolt::Image;
use etcdha_formats::datadir::schema::MemberJson;
use etcdha_formats::snapshot::StoredCluster;
use etcdha_formats::snapshot::history::{DataOrigin, Evidence, Relation, relation};
use etcdha_inventory::restoring::{
    InspectedSnapshot, ObservedApiserver, ObservedMember, RunningMember, SnapshotOrigin,
};
use etcdha_planner::commands::restore::cluster::urls;
use jiff::Timestamp;

use super::ClusterRestoreRequest;
use super::snapshot::snapshot_file;
use super::undeclared::has_url;

/// Reads the snapshot's members. The relation is unknown until [`compare`] is called.
pub(super) fn find(request: &ClusterRestoreRequest, hosts: &[ObservedMember]) -> SnapshotOrigin {
    let members = listed_members(request).unwrap_or_default();
    let spec = &request.spec;
    let advertised = advertised_urls(request, hosts);
    let has_same_address = members.iter().any(|member| {
        member.peer_urls.iter().any(|url| advertised.contains(url))
            || spec
                .etcd_members()
                .any(|known| has_url(spec, member, known))
    });
    SnapshotOrigin {
        members,
        has_same_address,
        relation: Relation::Unknown,
        age_of_present_data: None,
        masters_with_other_ca: Vec::new(),
    }
}

/// Compares the snapshot with the cluster.
pub(super) fn compare(
    origin: &mut SnapshotOrigin,
    request: &ClusterRestoreRequest,
    snapshot: &InspectedSnapshot,
    (hosts, apiservers): (&[ObservedMember], &[ObservedApiserver]),
    running: &[RunningMember],
) {
    let mut backup = evidence_of_backup(origin, request, snapshot);
    let accepted = accepted_cas(&backup);
    let has_other_ca = |master: &&ObservedApiserver| {
        let own = master.signers.get(KUBERNETES_SIGNER);
        !accepted.is_empty() && own.is_some_and(|own| !accepted.contains(own))
    };
    let others = apiservers.iter().filter(has_other_ca);
    origin.masters_with_other_ca = others.map(|master| master.name.clone()).collect();
    let signers = apiservers.iter().find(|master| !master.signers.is_empty());
    let signers = signers.map(|master| master.signers.clone());
    if let Some(ca) = accepted.first().filter(|_| accepted.len() == 1) {
        backup
            .signers
            .insert(KUBERNETES_SIGNER.to_owned(), ca.clone());
    }
    let now = Timestamp::now();
    let mut present = evidence_of_cluster(hosts, running, signers.unwrap_or_default(), now);
    let mut identities = hosts.iter().filter_map(|host| host.data.as_ref()?.identity);
    let has_same_member = identities.any(|(id, _)| origin.members.iter().any(|it| it.id == id.0));
    // The members' URLs may be spelled differently, and a member that has moved keeps its id.
    present.peer_urls = if origin.has_same_address || has_same_member {
        backup.peer_urls.clone()
    } else {
        advertised_urls(request, hosts)
    };
    origin.relation = relation(&backup, &present);
    let created_at = present.origin.kube_system.and_then(|it| it.created_at);
    origin.age_of_present_data = created_at.map(|time| now.duration_since(time).as_secs());
}

/// The data itself is read, so that this also works for a snapshot without a record.
fn evidence_of_backup(
    origin: &SnapshotOrigin,
    request: &ClusterRestoreRequest,
    snapshot: &InspectedSnapshot,
) -> Evidence {
    let record = request.backup.record.as_ref();
    let recorded = record.map(Evidence::of_record).unwrap_or_default();
    let summary = snapshot.contents.as_ref().ok().map(|it| &it.summary);
    let members = origin.members.iter();
    Evidence {
        peer_urls: members.flat_map(|it| it.peer_urls.clone()).collect(),
        revision: summary.map(|summary| summary.revision),
        time: request.backup.time(),
        origin: summary.map(|it| it.origin.clone()).unwrap_or_default(),
        ..recorded
    }
}

/// Returns the digests of the Kubernetes CAs that the backup's nodes and pods trust.
fn accepted_cas(backup: &Evidence) -> BTreeSet<String> {
    let in_data = backup.origin.kubernetes_cas.iter();
    let in_data = in_data.flat_map(|text| signers_in(text.as_bytes()));
    let saved = backup.signers.get(KUBERNETES_SIGNER).cloned();
    in_data.chain(saved).collect()
}

/// Of several clusters, the one that has come furthest counts, because it has the most to lose.
fn evidence_of_cluster(
    hosts: &[ObservedMember],
    running: &[RunningMember],
    signers: BTreeMap<String, String>,
    now: Timestamp,
) -> Evidence {
    // A member without a quorum may be behind for any reason, so its revision shows nothing.
    let serving = running.iter().filter(|member| member.has_quorum);
    let furthest = serving.max_by_key(|member| member.revision);
    let mut on_disks = hosts.iter().filter_map(|host| host.data.as_ref()?.identity);
    let cluster_id = furthest.map(|member| member.cluster_id);
    let cluster_id = cluster_id.or_else(|| Some(on_disks.next()?.1));
    Evidence {
        cluster_id: cluster_id.map(|id| id.to_string()),
        signers,
        revision: furthest.map(|member| member.revision.0),
        time: Some(now),
        origin: DataOrigin {
            kube_system: furthest.and_then(|member| member.kube_system.clone()),
            ..DataOrigin::default()
        },
        ..Evidence::default()
    }
}

/// Every cluster that never got a peer URL has the same one, on localhost, so that is left out.
fn advertised_urls(request: &ClusterRestoreRequest, hosts: &[ObservedMember]) -> Vec<String> {
    request
        .members()
        .zip(hosts)
        .flat_map(|(known, host)| urls::peer_urls(request, known, host))
        .flatten()
        .filter(|url| !url.0.host.is_loopback())
        .map(|url| url.to_string())
        .collect()
}

fn listed_members(request: &ClusterRestoreRequest) -> Option<Vec<MemberJson>> {
    let file = snapshot_file(request).ok()?;
    StoredCluster::members_in(&Image::open(file).ok()?).ok()
}
