//! Plans the removal of what a cluster has put on one host.
//!
//! Invariant: etcd's data is set aside before `kubeadm reset`, which would delete it.

use etcdha_inventory::wiping::{HostToWipe, MemberToWipe, NodeToWipe};
use etcdha_model::{
    ClusterId, ClusterSpec, MemberId, MemberSpec, NodeName, PkiLayout, Refusal, RefusalId, Topology,
};
use etcdha_steps::{Action, CleanFrontend, KubeadmReset, RemoveDir, RetireMember, Supervisor};

/// The backup jobs go first, because they would fail from then on. Their snapshots stay.
pub fn plan(
    spec: &ClusterSpec,
    member: &MemberSpec,
    host: &HostToWipe,
    wait_seconds: u64,
) -> Vec<Action> {
    let mut actions = host.job_removals.clone();
    if let Some(found) = &host.member {
        actions.extend(of_member(spec, member, found, wait_seconds));
    }
    actions.extend(host.node.iter().flat_map(of_node));
    actions
}

/// Returns the refusal for a host on which it is not clear which files start the member.
pub fn unclear_member(name: &NodeName, why: &str) -> Refusal {
    Refusal::new(
        RefusalId::HostUnexpected,
        format!("{name}: {why}"),
        "move that file away",
    )
}

/// Stops the member and sets its data aside. An external one also loses its unit and certificates.
fn of_member(
    spec: &ClusterSpec,
    member: &MemberSpec,
    found: &MemberToWipe,
    wait_seconds: u64,
) -> Vec<Action> {
    let installed = &found.installed;
    let mut actions = Vec::new();
    if installed.has_data || installed.supervisor != Supervisor::Nothing {
        let (id, cluster_id) = installed
            .data_identity
            .unwrap_or((MemberId(0), ClusterId(0)));
        actions.push(Action::RetireMember(RetireMember {
            id,
            cluster_id,
            peer_url: spec.peer_url(member),
            starter: installed.supervisor.clone(),
            data_dir: installed.data_dir.clone(),
            wal_dir: installed.wal_dir.clone(),
            deadline_seconds: wait_seconds,
        }));
    }
    if spec.topology_of(member) == Topology::External && spec.etcd.service.manage {
        if !spec.is_static_pod(member) {
            actions.extend(found.service_removals.iter().cloned());
        }
        // With cfssl's names, etcd's certificates have no directory of their own.
        if let Some(path) = found.certificates_dir.clone()
            && spec.pki.layout == PkiLayout::Kubeadm
        {
            actions.push(Action::RemoveDir(RemoveDir { path, whole: true }));
        }
    }
    actions
}

/// Removes the proxies, the front end and Kubernetes. kubeadm comes last: after it, nothing shows
/// that the host was this cluster's.
fn of_node(found: &NodeToWipe) -> Vec<Action> {
    let mut actions = found.proxy_removals.clone();
    if found.has_front_end {
        actions.push(Action::CleanFrontend(CleanFrontend {}));
    }
    actions.extend(found.drop_in_removals.iter().cloned());
    if found.has_kubernetes {
        actions.push(Action::KubeadmReset(KubeadmReset {
            certificates_dir: found.certificates_dir.clone(),
            cri_socket: found.cri_socket.clone(),
        }));
    }
    actions
}
