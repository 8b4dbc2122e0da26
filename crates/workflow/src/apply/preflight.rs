//! What `apply` refuses about the cluster as a whole. `check_hosts.rs` checks the hosts that join.

use std::net::SocketAddr;

use etcdha_host::parallel_map;
use etcdha_model::{ClusterSpec, Endpoint, MemberSpec, Role, Topology};

use super::endpoint::shared_endpoint;
use super::facts::{Facts, NodeFacts, is_node};
use crate::control_plane::{ConfigMap, endpoint_owner, is_node_of, some_of};
use crate::{Cluster, Refusal, node};

/// The members whose hosts can be logged in to. The others are left alone: a large cluster always
/// has one that is down, and a worker must be able to join while a master is.
pub(super) fn reachable(spec: &Cluster) -> Vec<&MemberSpec> {
    let is_up = |member| spec.host(member).login_error().is_none().then_some(member);
    parallel_map(&spec.members, is_up)
        .into_iter()
        .flatten()
        .collect()
}

/// Checks that every reachable host is the right one and can run programs. Returns the others.
pub(super) fn check_access(spec: &Cluster) -> Result<Vec<MemberSpec>, Refusal> {
    let reachable = reachable(spec);
    node::identity::ensure(spec, reachable.iter().copied())?;
    let fits = |member: &MemberSpec| match spec.topology {
        Topology::Stacked => member.roles == Topology::Stacked.default_roles(),
        Topology::External => true,
    };
    if spec.leaving_members().next().is_some() || !spec.all_but_workers().all(fits) {
        return Err(topology_differs("a member's entry"));
    }
    ensure_can_run(spec, &spec.members)?;
    let skipped = spec.members.iter().filter(|it| !reachable.contains(it));
    Ok(skipped.cloned().collect())
}

/// Refuses a host of which only the root directory is mounted: kubeadm can't be run there.
pub(super) fn ensure_can_run(spec: &Cluster, members: &[MemberSpec]) -> Result<(), Refusal> {
    let Some(member) = members.iter().find(|it| !spec.host(it).can_run()) else {
        return Ok(());
    };
    let what = format!("{}: only its files are available here", member.name);
    let fix = "set ssh: for it in the cluster file";
    Err(Refusal::new("host-files-only", what, fix))
}

pub(super) fn topology_differs(source: &str) -> Refusal {
    let what = format!("{source} does not agree with the cluster file's topology");
    let fix = "stacked etcd runs on exactly the masters; finish a move to another topology first";
    Refusal::new("topology-differs", what, fix)
}

pub(super) fn check_nodes(facts: &Facts) -> Result<(), Refusal> {
    facts
        .nodes
        .iter()
        .try_for_each(|node| check_node(facts, node))
}

/// Returns the first refusal that applies, or else notes for the plan. Pure.
pub(super) fn check(
    spec: &ClusterSpec,
    facts: &Facts,
    skipped: &[MemberSpec],
) -> Result<Vec<String>, Refusal> {
    check_nodes(facts)?;
    check_endpoint(spec, facts)?;
    check_virtual_addresses(spec, facts)?;
    check_masters_reachable(spec, facts, skipped)?;
    let has_node = |member| facts.other_nodes.iter().any(|it| is_node_of(member, it));
    if let Some(member) = skipped.iter().find(|it| is_node(it) && !has_node(it)) {
        let what = format!("{} is to join, and can't be reached by ssh", member.name);
        let fix = "etcdha node check says why";
        return Err(Refusal::new("host-root-missing", what, fix));
    }
    let mut undeclared = facts.other_nodes.clone();
    undeclared.retain(|node| !skipped.iter().any(|member| is_node_of(member, node)));
    let master = undeclared
        .iter()
        .find(|it| it.is_control_plane)
        .map(|it| &it.name);
    if let Some(name) = master {
        let what = format!("the master {name} is not in the cluster file");
        let fix =
            format!("add {name} under members:; to remove it from the cluster, with state: absent");
        return Err(Refusal::new("node-undeclared", what, fix));
    }
    let undeclared = some_of(undeclared.iter().map(|it| it.name.as_str()));
    let skipped = some_of(skipped.iter().map(|it| it.name.as_str()));
    let leaving = facts.absent.iter().filter(|it| it.has_joined());
    let without_frontend = leaving.flat_map(|it| &it.listed).chain(&facts.other_nodes);
    let names = some_of(without_frontend.map(|it| it.name.as_str()));
    if !names.is_empty() && kube_proxy_gets_frontend(spec, facts) {
        let what = format!("kube-proxy is to use the front end, which {names} would not have");
        let fix = "for this run, every node that still runs must be in the cluster file, present \
                   and reachable by ssh; give one that is gone state: absent";
        return Err(Refusal::new("node-undeclared", what, fix));
    }
    let notes = [
        ("Not in the cluster file, and left alone", undeclared),
        ("Not reachable, and left alone", skipped),
    ];
    let notes = notes.into_iter().filter(|(_, names)| !names.is_empty());
    Ok(notes
        .map(|(why, names)| format!("{why}: {names}."))
        .collect())
}

fn kube_proxy_gets_frontend(spec: &ClusterSpec, facts: &Facts) -> bool {
    let endpoint = shared_endpoint(spec).filter(|_| spec.frontend.vip.is_some());
    let mut maps = facts.config_maps.iter();
    endpoint.is_some_and(|new| maps.any(|it| it.map == ConfigMap::KubeProxy && it.server != new))
}

/// An outdated cluster file must not take the cluster's endpoint away.
fn check_endpoint(spec: &ClusterSpec, facts: &Facts) -> Result<(), Refusal> {
    let live = facts.kubeadm.endpoint.as_ref();
    let live = live.filter(|it| endpoint_owner(spec, it).is_none());
    let Some(live) = live.filter(|it| Some(*it) != shared_endpoint(spec).as_ref()) else {
        return Ok(());
    };
    let what = format!("the cluster's endpoint is {live}, and the cluster file does not say so");
    let fix = "set apiserver.controlPlaneEndpoint to that; to give the cluster another one, set \
               that and run etcdha kubeadm update first";
    Err(Refusal::new("endpoint-differs", what, fix))
}

/// With such a file, the front ends would never learn of a master that joins or leaves.
fn check_virtual_addresses(spec: &ClusterSpec, facts: &Facts) -> Result<(), Refusal> {
    let declared = [spec.frontend.vip, spec.frontend.second_vip];
    for node in facts.nodes.iter().filter(|node| node.has_joined()) {
        let mut installed = node.frontend.iter().map(SocketAddr::ip);
        if let Some(vip) = installed.find(|vip| !declared.contains(&Some(*vip))) {
            let name = &node.member.name;
            let what =
                format!("{name} has a front end at {vip}, and the cluster file does not say so");
            let fix = format!(
                "set frontend.vip: {vip}; to change or drop it, run etcdha frontend install \
                 (--remove) first"
            );
            return Err(Refusal::new("endpoint-differs", what, fix));
        }
    }
    Ok(())
}

/// Clients would reach a master whose certificate lacks the endpoint, if only its ssh is down.
fn check_masters_reachable(
    spec: &ClusterSpec,
    facts: &Facts,
    skipped: &[MemberSpec],
) -> Result<(), Refusal> {
    let is_new = |new: &Endpoint| facts.config_maps.iter().any(|map| map.server != *new);
    let master = skipped
        .iter()
        .find(|it| it.roles.contains(&Role::ControlPlane));
    let Some((endpoint, master)) = shared_endpoint(spec).filter(is_new).zip(master) else {
        return Ok(());
    };
    let name = &master.name;
    let what = format!("{name} can't be reached by ssh, and needs a certificate for {endpoint}");
    let fix = "etcdha node check says why; if it is gone for good, give it state: absent";
    Err(Refusal::new("host-root-missing", what, fix))
}

fn check_node(facts: &Facts, node: &NodeFacts) -> Result<(), Refusal> {
    let name = &node.member.name;
    let reset = format!("correct the cluster file; to wipe that host, run kubeadm reset on {name}");
    if node.has_other_ca {
        let what = format!("{name} has another Kubernetes CA than {}", facts.source);
        return Err(Refusal::new("host-of-other-cluster", what, reset));
    }
    let has_manifest = node.has_etcd || node.manifests.contains(&true);
    let (what, fix) = if has_manifest && !node.has_joined() {
        let what = "has manifests of a control plane, but no kubelet.conf";
        (what, format!("put kubelet.conf back, or {reset}"))
    } else if node.member.is_worker() && (has_manifest || node.is_marked()) {
        let fix = format!("take roles: [worker] out of its entry, or {reset}");
        ("is a master, and the cluster file calls it a worker", fix)
    } else if node.is_marked() && node.manifests.contains(&false) {
        let fix = "put it back, or run there: kubeadm upgrade node phase control-plane";
        let what = "is a master, but a manifest of its control plane is missing";
        (what, fix.to_owned())
    } else {
        return Ok(());
    };
    Err(Refusal::new(
        "host-unexpected",
        format!("{name} {what}"),
        fix,
    ))
}
