//! The effect of steps on the facts that a restore or a recovery is planned from.

use std::path::Path;

use etcdha_inventory::Inventory;
use etcdha_inventory::apiserver_manifest::FoundManifest;
use etcdha_inventory::restoring::{ObservedApiserver, ObservedMember, Restoring, RunningMember};
use etcdha_inventory::supervisor::{EtcdPod, FoundEtcd, MemberSupervisor};
use etcdha_model::{NodeName, Revision};
use etcdha_steps::{Action, DataSwap, RestoreMark, RestoredCluster, StageData, StartPod, Step};
use jiff::Timestamp;

use super::{CommandFacts, STARTING, node_of};

impl CommandFacts for Restoring {
    fn follow(&mut self, step: &Step, inventory: &mut Inventory) {
        let node = node_of(step);
        let on = node.as_ref();
        match &step.action {
            Action::StageData(data) => stage(self, on, data),
            Action::SwapData(data) => swap(self, on, data),
            Action::StopPod(stop) => stop_pod(self, on, &stop.path),
            Action::StartPod(start) => start_pod(self, on, start),
            Action::SetService(set) => set_running(self, on, set.runs),
            Action::StopService(_) => set_running(self, on, false),
            Action::StartService(_) => set_running(self, on, true),
            Action::ProveRestored(proof) => mark(self, &proof.cluster, inventory.collected_at),
            Action::WaitApiserver(_) => wait_for_apiserver(self, on),
            Action::RestartProgram(restart) => restart_program(self, on, &restart.program),
            _ => {}
        }
    }
}

fn member<'a>(facts: &'a mut Restoring, on: Option<&NodeName>) -> Option<&'a mut ObservedMember> {
    let mut members = facts.members.iter_mut();
    members.find(|member| Some(&member.name) == on)
}

fn apiserver<'a>(
    facts: &'a mut Restoring,
    on: Option<&NodeName>,
) -> Option<&'a mut ObservedApiserver> {
    let mut apiservers = facts.apiservers.iter_mut();
    apiservers.find(|apiserver| Some(&apiserver.name) == on)
}

fn etcd_pod<'a>(
    facts: &'a mut Restoring,
    on: Option<&NodeName>,
    path: &Path,
) -> Option<&'a mut EtcdPod> {
    match &mut member(facts, on)?.supervisor {
        Some(MemberSupervisor::Pod(FoundEtcd::One(pod))) if pod.path == path => Some(pod),
        _ => None,
    }
}

fn stage(facts: &mut Restoring, on: Option<&NodeName>, stage: &StageData) {
    let new = &stage.swap.data_dir.new;
    if let Some(data) = member(facts, on).and_then(|it| it.data.as_mut())
        && data.identity != Some((stage.swap.member_id, stage.swap.cluster_id))
        && !data.staged_dirs.contains(new)
    {
        data.staged_dirs.push(new.clone());
    }
}

fn swap(facts: &mut Restoring, on: Option<&NodeName>, swap: &DataSwap) {
    let Some(data) = member(facts, on).and_then(|it| it.data.as_mut()) else {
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

fn stop_pod(facts: &mut Restoring, on: Option<&NodeName>, path: &Path) {
    if let Some(pod) = etcd_pod(facts, on, path) {
        pod.is_set_aside = true;
        set_running(facts, on, false);
    } else if let Some(apiserver) = apiserver(facts, on) {
        (apiserver.is_set_aside, apiserver.ready) = (true, Err("it is stopped".to_owned()));
    }
}

fn start_pod(facts: &mut Restoring, on: Option<&NodeName>, start: &StartPod) {
    if let Some(pod) = etcd_pod(facts, on, &start.path) {
        pod.is_set_aside = false;
        pod.text.clone_from(&start.contents);
        set_running(facts, on, true);
    } else if let Some(apiserver) = apiserver(facts, on) {
        (apiserver.is_set_aside, apiserver.ready) = (false, Err(STARTING.to_owned()));
        if let FoundManifest::One(manifest) = &mut apiserver.manifest {
            manifest.text.clone_from(&start.contents);
        }
    }
}

/// Starts or stops a member. Only one that has been restored is ever started.
fn set_running(facts: &mut Restoring, on: Option<&NodeName>, runs: bool) {
    let identity = member(facts, on).and_then(|it| it.data.as_ref()?.identity);
    let Some(name) = on else {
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
            is_leader: false,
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

fn mark(facts: &mut Restoring, cluster: &RestoredCluster, proven_at: Timestamp) {
    for restored in &cluster.members {
        if let Some(member) = member(facts, Some(&restored.on)) {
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

fn wait_for_apiserver(facts: &mut Restoring, on: Option<&NodeName>) {
    if let Some(apiserver) = apiserver(facts, on).filter(|it| !it.is_set_aside) {
        apiserver.ready = Ok(());
    }
}

/// A kubelet registers its Node when it starts.
fn restart_program(facts: &mut Restoring, on: Option<&NodeName>, program: &str) {
    for kubelet in &mut facts.kubelets {
        kubelet.has_node_now |= program == "kubelet" && Some(&kubelet.name) == on;
    }
}
