//! Plans the removal of what a cluster has put on one host.
//!
//! Invariant: etcd's data is set aside before `kubeadm reset`, which would delete it.

use std::collections::BTreeMap;
use std::path::PathBuf;

use etcdha_inventory::nodes::is_node;
use etcdha_inventory::wiping::{HostToWipe, MemberToWipe, NodeToWipe};
use etcdha_model::{
    ClusterId, ClusterSpec, MemberId, MemberSpec, NodeName, PkiLayout, Refusal, RefusalId, Topology,
};
use etcdha_steps::{
    Action, CleanFrontend, KubeadmReset, Plan, RemoveDir, RetireMember, Step, Supervisor,
};

use super::ApplyFacts;
use super::absent::{delete_node, joined};
use crate::commands::departure;
use crate::guards::known::not_collected;

/// The backup jobs go first, because they would fail from then on. Their snapshots stay.
pub fn plan(
    spec: &ClusterSpec,
    member: &MemberSpec,
    host: &HostToWipe,
    wait_seconds: u64,
) -> Vec<Action> {
    let mut actions = departure::actions(host);
    if let Some(found) = &host.member {
        actions.extend(of_member(spec, member, found, wait_seconds));
    }
    actions.extend(host.node.iter().flat_map(of_node));
    let mut all = Vec::new();
    for action in actions {
        let deleted = deleted_keys(spec, &action);
        let copy = host
            .last_copies
            .iter()
            .find(|copy| deleted == Some(&copy.path));
        all.extend(copy.cloned().map(Action::KeepDirectory));
        all.push(action);
    }
    all
}

/// Returns the directory of certificates and keys that an action deletes.
pub fn deleted_keys<'a>(spec: &ClusterSpec, action: &'a Action) -> Option<&'a PathBuf> {
    match action {
        Action::KubeadmReset(reset) => Some(&reset.certificates_dir),
        Action::RemoveDir(remove) if remove.path.starts_with(&spec.pki.host_dir) => {
            Some(&remove.path)
        }
        _ => None,
    }
}

/// Plans the reset of an absent node that has left etcd, and the deletion of its Node.
pub(super) fn absent_node(observed: &ApplyFacts, name: &NodeName) -> Result<Vec<Step>, Refusal> {
    let (spec, facts) = observed.require_nodes()?;
    let Some(absent) = joined(facts, name) else {
        return Ok(Vec::new());
    };
    let host = observed.wiping.get(name);
    let host = host.ok_or_else(|| not_collected(format_args!("the host of {name}")))?;
    let mut actions = plan(spec, &absent.member, host, 0);
    actions.extend(delete_node(facts, absent));
    Ok(actions
        .into_iter()
        .map(|action| Step::new(name, action))
        .collect())
}

/// Plans what the absent hosts give up that have only run etcd. `unreached` are the absent nodes that
/// leave in this run, and can't be reached.
pub(super) fn departed_hosts(
    spec: &ClusterSpec,
    observed: &ApplyFacts,
    unreached: &[NodeName],
) -> Plan {
    let mut plan = Plan::default();
    for member in &spec.absent {
        let name = &member.name;
        if unreached.contains(name) {
            plan.notes.push(departure::still_held(spec, member));
        }
        if let Some(host) = observed.wiping.get(name).filter(|_| !is_node(member)) {
            let actions = departure::actions(host);
            let warning = departure::kept_keys(name, host).filter(|_| !actions.is_empty());
            plan.notes.extend(warning);
            plan.steps
                .extend(actions.into_iter().map(|it| Step::new(name, it)));
        }
    }
    plan
}

/// Plans the wiping of these hosts. They need no running cluster.
pub fn all_hosts(
    spec: &ClusterSpec,
    hosts: &BTreeMap<NodeName, HostToWipe>,
    wait_seconds: u64,
) -> Plan {
    let mut steps = Vec::new();
    for member in &spec.members {
        if let Some(host) = hosts.get(&member.name) {
            let actions = plan(spec, member, host, wait_seconds).into_iter();
            steps.extend(actions.map(|action| Step::new(&member.name, action).independent()));
        }
    }
    Plan {
        headline: "wipe the hosts".to_owned(),
        steps,
        ..Plan::default()
    }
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
