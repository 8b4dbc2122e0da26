//! The effect of steps on the facts that a restore or a recovery is planned from.

use std::path::Path;

use etcdha_inventory::Inventory;
use etcdha_inventory::apiserver_manifest::FoundManifest;
use etcdha_inventory::restoring::{ObservedApiserver, ObservedMember, Restoring, RunningMember};
use etcdha_inventory::supervisor::{EtcdPod, FoundEtcd, MemberSupervisor};
use etcdha_model::{NodeName, Revision};
use etcdha_steps::{DataSwap, RestoreMark, RestoredCluster, StageData, StartPod};

use super::STARTING;

fn member<'a>(
    inventory: &'a mut Inventory,
    on: Option<&NodeName>,
) -> Option<&'a mut ObservedMember> {
    let mut members = inventory.restoring.known_mut()?.members.iter_mut();
    members.find(|member| Some(&member.name) == on)
}

fn apiserver<'a>(
    inventory: &'a mut Inventory,
    on: Option<&NodeName>,
) -> Option<&'a mut ObservedApiserver> {
    let mut apiservers = inventory.restoring.known_mut()?.apiservers.iter_mut();
    apiservers.find(|apiserver| Some(&apiserver.name) == on)
}

fn etcd_pod<'a>(
    inventory: &'a mut Inventory,
    on: Option<&NodeName>,
    path: &Path,
) -> Option<&'a mut EtcdPod> {
    match &mut member(inventory, on)?.supervisor {
        Some(MemberSupervisor::Pod(FoundEtcd::One(pod))) if pod.path == path => Some(pod),
        _ => None,
    }
}

pub(super) fn stage(inventory: &mut Inventory, on: Option<&NodeName>, stage: &StageData) {
    let new = &stage.swap.data_dir.new;
    if let Some(data) = member(inventory, on).and_then(|it| it.data.as_mut())
        && data.identity != Some((stage.swap.member_id, stage.swap.cluster_id))
        && !data.staged_dirs.contains(new)
    {
        data.staged_dirs.push(new.clone());
    }
}

pub(super) fn swap(inventory: &mut Inventory, on: Option<&NodeName>, swap: &DataSwap) {
    let Some(data) = member(inventory, on).and_then(|it| it.data.as_mut()) else {
        return;
    };
    let Some(staged) = data
        .staged_dirs
        .iter()
        .position(|it| *it == swap.data_dir.new)
    else {
        return;
    };
    data.staged_dirs.remove(staged);
    data.old_dirs
        .extend(data.has_member.then(|| swap.data_dir.before.clone()));
    (data.has_member, data.is_log_readable, data.is_log_blank) = (true, true, false);
    (data.identity, data.last_write) = (Some((swap.member_id, swap.cluster_id)), None);
    data.v2_keys.clear();
}

pub(super) fn stop_pod(inventory: &mut Inventory, on: Option<&NodeName>, path: &Path) {
    if let Some(pod) = etcd_pod(inventory, on, path) {
        pod.is_set_aside = true;
        set_running(inventory, on, false);
    } else if let Some(apiserver) = apiserver(inventory, on) {
        (apiserver.is_set_aside, apiserver.ready) = (true, Err("it is stopped".to_owned()));
    }
}

pub(super) fn start_pod(inventory: &mut Inventory, on: Option<&NodeName>, start: &StartPod) {
    if let Some(pod) = etcd_pod(inventory, on, &start.path) {
        pod.is_set_aside = false;
        pod.text.clone_from(&start.contents);
        set_running(inventory, on, true);
    } else if let Some(apiserver) = apiserver(inventory, on) {
        (apiserver.is_set_aside, apiserver.ready) = (false, Err(STARTING.to_owned()));
        if let FoundManifest::One(manifest) = &mut apiserver.manifest {
            manifest.text.clone_from(&start.contents);
        }
    }
}

/// Starts or stops a member. Only one that has been restored is ever started.
pub(super) fn set_running(inventory: &mut Inventory, on: Option<&NodeName>, runs: bool) {
    let identity = member(inventory, on).and_then(|it| it.data.as_ref()?.identity);
    let Some((facts, name)) = inventory.restoring.known_mut().zip(on) else {
        return;
    };
    facts.running.retain(|member| member.name != *name);
    if let Some((_, cluster_id)) = identity.filter(|_| runs) {
        let expected = facts.snapshot.expected_hash.as_ref();
        facts.running.push(RunningMember {
            name: name.clone(),
            cluster_id,
            revision: Revision(expected.map_or(0, |it| it.current_revision)),
            release: None,
            has_quorum: false,
            kube_system: None,
        });
    }
    elect(facts);
}

fn elect(facts: &mut Restoring) {
    let clusters = Vec::from_iter(facts.running.iter().map(|member| member.cluster_id));
    for member in &mut facts.running {
        let peers = clusters.iter().filter(|id| **id == member.cluster_id);
        member.has_quorum = peers.count() * 2 > facts.members.len();
    }
}

pub(super) fn mark(inventory: &mut Inventory, cluster: &RestoredCluster) {
    let proven_at = inventory.collected_at;
    for restored in &cluster.members {
        if let Some(member) = member(inventory, Some(&restored.on)) {
            member.mark = Some(RestoreMark {
                cluster_id: cluster.cluster_id,
                snapshot_sha256: cluster.snapshot_sha256.clone(),
                first_revision: cluster.first_revision,
                hash_kv: cluster.hash_kv,
                proven_at,
                old_data: restored.before.clone(),
            });
        }
    }
}

pub(super) fn wait_for_apiserver(inventory: &mut Inventory, on: Option<&NodeName>) {
    if let Some(apiserver) = apiserver(inventory, on).filter(|it| !it.is_set_aside) {
        apiserver.ready = Ok(());
    }
}

/// A kubelet registers its Node when it starts.
pub(super) fn restart_program(inventory: &mut Inventory, on: Option<&NodeName>, program: &str) {
    for kubelet in inventory
        .restoring
        .known_mut()
        .into_iter()
        .flat_map(|it| &mut it.kubelets)
    {
        kubelet.has_node_now |= program == "kubelet" && Some(&kubelet.name) == on;
    }
}
