//! What `apply` and `reset` refuse.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use etcdha_inventory::CaCopy;
use etcdha_inventory::matching::{endpoint_owner, is_node_of};
use etcdha_inventory::nodes::{ClusterNodes, NodeFacts, is_node};
use etcdha_manifest::kubeadm::kube_proxy::{CONFIG_KEY, uses_ipvs};
use etcdha_model::kubernetes::ListedNode;
use etcdha_model::request::{
    CertificateRequest, FrontEndRequest, Query, SnapshotRequest, WorkflowRequest,
};
use etcdha_model::{
    ClusterSpec, Endpoint, KubernetesVersion, MemberSpec, OutsideProxy, Refusal, RefusalId, Role,
    Topology, advice, some_of,
};

use super::endpoint::shared_endpoint;
use super::kube_proxy;

pub fn topology_differs(source: &str) -> Refusal {
    let what = format!("{source} does not agree with the cluster file's topology");
    let fix = "stacked etcd runs on exactly the masters; finish a move to another topology first";
    Refusal::new(RefusalId::TopologyDiffers, what, fix)
}

pub fn check_nodes(facts: &ClusterNodes) -> Result<(), Refusal> {
    facts
        .nodes
        .iter()
        .try_for_each(|node| check_node(facts, node))
}

/// Refuses a rebuild whose CA a surviving node does not trust. The masters are bare, so the node has
/// been compared with the backup, and it is the better witness of the cluster's CA.
pub fn ensure_nodes_trust_backup(facts: &ClusterNodes) -> Result<(), Refusal> {
    let mut nodes = facts.nodes.iter();
    let Some(node) = nodes.find(|node| node.ca == Some(CaCopy::Foreign)) else {
        return Ok(());
    };
    let name = &node.member.name;
    let what = format!(
        "the backup has another Kubernetes CA than {name}: it is from before the CA was replaced, or \
         one of the two is from another cluster"
    );
    let fix = advice!(
        "name a later backup, which {} shows; if {name} is no node of this cluster, take it out \
         of the cluster file",
        SnapshotRequest::List(None)
    );
    Err(Refusal::new(RefusalId::HostOfOtherCluster, what, fix))
}

/// Returns the first refusal that applies, or else notes for the plan.
pub fn check(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    skipped: &[MemberSpec],
) -> Result<Vec<String>, Refusal> {
    check_nodes(facts)?;
    check_distinct_nodes(facts)?;
    check_endpoint(spec, facts)?;
    check_virtual_addresses(spec, facts)?;
    check_masters_reachable(spec, facts, skipped)?;
    let has_node = |member: &MemberSpec| {
        facts
            .other_nodes
            .iter()
            .any(|node| is_node_of(member, node))
    };
    let is_new_master =
        |member: &&MemberSpec| is_node(member) && !member.is_worker() && !has_node(member);
    if let Some(member) = skipped.iter().find(is_new_master) {
        let what = format!("{} is to join, and can't be reached by ssh", member.name);
        let fix = advice!("{} says why", Query::CheckNodes);
        return Err(Refusal::new(RefusalId::HostRootMissing, what, fix));
    }
    let mut undeclared = facts.other_nodes.clone();
    undeclared.retain(|node| !skipped.iter().any(|member| is_node_of(member, node)));
    let master = undeclared
        .iter()
        .find(|node| node.is_control_plane)
        .map(|node| &node.name);
    if let Some(name) = master {
        let what = format!("the master {name} is not in the cluster file");
        let fix =
            format!("add {name} under members:; to remove it from the cluster, with state: absent");
        return Err(Refusal::new(RefusalId::NodeUndeclared, what, fix));
    }
    check_kube_proxy(spec, facts, &undeclared)?;
    let undeclared = some_of(undeclared.iter().map(|node| node.name.as_str()));
    let skipped = some_of(skipped.iter().map(|member| member.name.as_str()));
    let nodes = facts.nodes.iter();
    let outdated = nodes.filter(|node| node.ca == Some(CaCopy::Outdated));
    let outdated = some_of(outdated.map(|node| node.member.name.as_str()));
    let update = format!(" To update it, run: {}", CertificateRequest::RENEW_CA);
    let notes = [
        (
            "These nodes have an older copy of the Kubernetes CA",
            outdated,
            update.as_str(),
        ),
        ("Not in the cluster file, and left alone", undeclared, ""),
        (
            "Not reachable, and left alone",
            skipped,
            " Run apply again when that has changed.",
        ),
    ];
    let notes = notes.into_iter().filter(|(_, names, _)| !names.is_empty());
    Ok(notes
        .map(|(why, names, advice)| format!("{why}: {names}.{advice}"))
        .collect())
}

/// All nodes share kube-proxy's ConfigMap, so those that get no front end need the fallback of
/// `kube_proxy.rs`. That is no help to a node that leaves together with the old server. A running
/// node that is merely missing from the file is better added to it.
fn check_kube_proxy(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    undeclared: &[ListedNode],
) -> Result<(), Refusal> {
    let Some(config_map) = facts.kube_proxy_map() else {
        return Ok(());
    };
    let config = facts.kube_proxy.config_map["data"][CONFIG_KEY].as_str();
    if spec.frontend.proxy.program == Some(OutsideProxy::Lvs) && config.is_some_and(uses_ipvs) {
        let what = "kube-proxy runs in the mode ipvs, and would remove the virtual service of lvs";
        let fix = "set frontend.proxy.program to haproxy or nginx";
        return Err(Refusal::new(RefusalId::HostUnfit, what, fix));
    }
    let endpoint = shared_endpoint(spec).filter(|_| spec.frontend.vip.is_some());
    let Some(endpoint) = endpoint.filter(|endpoint| config_map.server != *endpoint) else {
        return Ok(());
    };
    let can_fall_back = kube_proxy::can_fall_back(spec, &endpoint);
    let is_blocking =
        |node: &&ListedNode| !can_fall_back || (node.is_ready && undeclared.contains(node));
    let leaving = facts.absent.iter().filter(|absent| absent.has_joined());
    let leaving = leaving.flat_map(|absent| &absent.listed);
    let blocking = leaving.chain(facts.other_nodes.iter().filter(is_blocking));
    let names = some_of(blocking.map(|node| node.name.as_str()));
    if names.is_empty() {
        return Ok(());
    }
    let what = format!("kube-proxy is to use the front end, which {names} would not have");
    let fix = if can_fall_back {
        "for this run, every node that still runs must be in the cluster file, without state: absent"
    } else {
        "for this run, every node that still runs must be in the cluster file, present and \
         reachable by ssh; give one that is gone state: absent"
    };
    Err(Refusal::new(RefusalId::NodeUndeclared, what, fix))
}

/// A worker that `discover` has listed may be the host of a `--member`, under another name.
fn check_distinct_nodes(facts: &ClusterNodes) -> Result<(), Refusal> {
    let mut members = BTreeMap::new();
    for node in &facts.nodes {
        let (Some(certified), name) = (&node.kubelet.node_name, &node.member.name) else {
            continue;
        };
        if let Some(first) = members.insert(certified, name) {
            let what = format!("{first} and {name} are both the Node {certified}");
            let fix = "delete one of the two from the cluster file";
            return Err(Refusal::new(RefusalId::HostUnexpected, what, fix));
        }
    }
    Ok(())
}

/// An outdated cluster file must not take the cluster's endpoint away.
fn check_endpoint(spec: &ClusterSpec, facts: &ClusterNodes) -> Result<(), Refusal> {
    let live = facts.kubeadm.endpoint.as_ref();
    let live = live.filter(|endpoint| endpoint_owner(spec, endpoint).is_none());
    // Such a name is replaced, like a master's address, if the file has an endpoint for that.
    let is_replaced = facts.kubeadm.leads_to_one_master && shared_endpoint(spec).is_some();
    let live = live.filter(|_| !is_replaced);
    let Some(live) = live.filter(|endpoint| Some(*endpoint) != shared_endpoint(spec).as_ref())
    else {
        return Ok(());
    };
    let what = format!("the cluster's endpoint is {live}, and the cluster file does not say so");
    let fix = advice!(
        "set apiserver.controlPlaneEndpoint to that; to give the cluster another one, set that \
         and run {} first",
        WorkflowRequest::UploadConfig
    );
    Err(Refusal::new(RefusalId::EndpointDiffers, what, fix))
}

/// With such a file, the front ends would never learn of a master that joins or leaves.
fn check_virtual_addresses(spec: &ClusterSpec, facts: &ClusterNodes) -> Result<(), Refusal> {
    let declared = [spec.frontend.vip, spec.frontend.second_vip];
    for node in facts.nodes.iter().filter(|node| node.has_joined()) {
        let mut installed = node.frontend.iter().map(SocketAddr::ip);
        if let Some(vip) = installed.find(|vip| !declared.contains(&Some(*vip))) {
            let name = &node.member.name;
            let what =
                format!("{name} has a front end at {vip}, and the cluster file does not say so");
            let is_second = spec.frontend.vip.is_some_and(|first| {
                first.is_ipv4() != vip.is_ipv4() && node.frontend.iter().any(|it| it.ip() == first)
            });
            let field = if is_second { "secondVip" } else { "vip" };
            let fix = advice!(
                "set frontend.{field}: {vip}; to change or drop it, run {} or {} first",
                FrontEndRequest::INSTALL,
                FrontEndRequest::Remove
            );
            return Err(Refusal::new(RefusalId::EndpointDiffers, what, fix));
        }
    }
    Ok(())
}

/// Clients would reach a master whose certificate lacks the endpoint, if only its ssh is down.
fn check_masters_reachable(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    skipped: &[MemberSpec],
) -> Result<(), Refusal> {
    let is_new = |new: &Endpoint| facts.config_maps.iter().any(|map| map.server != *new);
    let master = skipped
        .iter()
        .find(|member| member.roles.contains(&Role::ControlPlane));
    let Some((endpoint, master)) = shared_endpoint(spec).filter(is_new).zip(master) else {
        return Ok(());
    };
    let name = &master.name;
    let what = format!("{name} can't be reached by ssh, and needs a certificate for {endpoint}");
    let fix = advice!(
        "{} says why; if it is gone for good, give it state: absent",
        Query::CheckNodes
    );
    Err(Refusal::new(RefusalId::HostRootMissing, what, fix))
}

fn check_node(facts: &ClusterNodes, node: &NodeFacts) -> Result<(), Refusal> {
    let name = &node.member.name;
    let reset = format!("correct the cluster file; to wipe that host, run kubeadm reset on {name}");
    if node.ca == Some(CaCopy::Foreign) {
        let what = format!("{name} has another Kubernetes CA than {}", facts.source);
        return Err(Refusal::new(RefusalId::HostOfOtherCluster, what, reset));
    }
    let has_manifest = node.has_etcd || node.manifests.contains(&true);
    // kubeadm writes these manifests before it starts the kubelet, so its join can be continued from there.
    let is_only_prepared = !node.has_etcd
        && node.listed.is_none()
        && node.ca.is_some()
        && !node.manifests.contains(&false);
    let (what, fix) = if has_manifest && !node.has_joined() && !is_only_prepared {
        let what = "has manifests of a control plane, but no kubelet.conf";
        (
            what,
            advice!(
                "put kubelet.conf back with {}, or {reset}",
                WorkflowRequest::RestoreFiles(None)
            ),
        )
    } else if node.member.is_worker() && (has_manifest || node.is_marked()) {
        let fix = format!("take roles: [worker] out of its entry, or {reset}");
        (
            "is a master, and the cluster file calls it a worker",
            fix.into(),
        )
    } else if node.is_marked() && node.manifests.contains(&false) {
        let fix = advice!("put it back: {}", WorkflowRequest::RestoreFiles(None));
        let what = "is a master, but a manifest of its control plane is missing";
        (what, fix)
    } else {
        return Ok(());
    };
    Err(Refusal::new(
        RefusalId::HostUnexpected,
        format!("{name} {what}"),
        fix,
    ))
}

/// How many minor releases a kubelet may be behind the apiservers (Kubernetes' version skew policy).
pub(super) const KUBELET_SKEW: u64 = 3;

pub fn check_programs(
    member: &MemberSpec,
    [kubeadm, kubelet]: [Option<KubernetesVersion>; 2],
    cluster: Option<&KubernetesVersion>,
) -> Result<(), Refusal> {
    let name = &member.name;
    let release = cluster.map_or("of the cluster".to_owned(), ToString::to_string);
    for (program, found, skew) in [("kubeadm", kubeadm, 0), ("kubelet", kubelet, KUBELET_SKEW)] {
        let fix = format!("install {program} {release} on {name}, or bring it with --packages");
        let Some(found) = found else {
            let what = format!("{name} has no {program}");
            return Err(Refusal::new(RefusalId::KubernetesMissing, what, fix));
        };
        let behind = cluster.map(|cluster| cluster.minor().checked_sub(found.minor()));
        if behind.is_some_and(|behind| behind.is_none_or(|minors| minors > skew)) {
            let what = format!("{name} has {program} {found}, and the cluster runs {release}");
            return Err(Refusal::new(RefusalId::ReleaseDiffers, what, fix));
        }
    }
    Ok(())
}

/// Refuses a file whose members do not all have the cluster's topology.
pub fn ensure_roles_fit(spec: &ClusterSpec) -> Result<(), Refusal> {
    if let Some(member) = spec.leaving_members().next() {
        return Err(topology_differs(&format!(
            "members[].topology of {}",
            member.name
        )));
    }
    let is_unfit = |member: &&MemberSpec| {
        spec.topology == Topology::Stacked && member.roles != Topology::Stacked.default_roles()
    };
    match spec.all_but_workers().find(is_unfit) {
        Some(member) => Err(topology_differs(&format!(
            "members[].roles of {}",
            member.name
        ))),
        None => Ok(()),
    }
}

/// Refuses the hosts of which only the root directory is mounted, because kubeadm can't be run there.
pub fn ensure_none_is_mounted(mounted: &[&MemberSpec]) -> Result<(), Refusal> {
    let Some(member) = mounted.first() else {
        return Ok(());
    };
    let what = format!(
        "{}: only its files are available here (members[].root)",
        member.name
    );
    Err(Refusal::new(
        RefusalId::HostFilesOnly,
        what,
        "set ssh: for it in the cluster file",
    ))
}
