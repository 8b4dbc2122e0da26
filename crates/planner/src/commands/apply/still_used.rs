//! Refuses to remove a master through which the nodes reach the API.

use etcdha_inventory::nodes::{Balancer, ClusterNodes, NodeChecks, NodeFacts, Resolved};
use etcdha_manifest::kubeadm::kube_proxy::alias_of;
use etcdha_model::request::WorkflowRequest;
use etcdha_model::{
    ClusterSpec, Endpoint, MemberSpec, NodeName, Refusal, RefusalId, advice, some_of,
};

use super::endpoint::shared_endpoint;

/// Which servers the nodes have when the masters leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Servers {
    /// Those that they have now, as with `reset`.
    Present,
    /// The cluster file's endpoint, which `apply` gives them first.
    Declared,
}

pub fn servers_of(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    node: &NodeFacts,
    which: Servers,
) -> Vec<Endpoint> {
    let mut servers = match shared_endpoint(spec).filter(|_| which == Servers::Declared) {
        Some(_) if spec.frontend.vip.is_some() => Vec::new(),
        Some(endpoint) => vec![endpoint],
        None => {
            let shared = facts.config_maps.iter().map(|map| &map.server);
            shared.chain(node.kubelet_server()).cloned().collect()
        }
    };
    servers.sort();
    servers.dedup();
    servers
}

/// Checks the absent masters that are still nodes of the cluster.
pub(super) fn ensure_unused(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    checks: &NodeChecks,
    servers: Servers,
) -> Result<(), Refusal> {
    let leaving = facts.leaving().map(|absent| &absent.member);
    for master in leaving.filter(|member| !member.is_worker()) {
        ensure_not_endpoint(spec, facts, master, &checks.ways)?;
        ensure_name_keeps_a_master(spec, facts, master, &checks.ways, servers)?;
        let name = &master.name;
        if let Some(address) = checks.only_holders.get(name) {
            let what = format!(
                "{name} has the endpoint's address {address}, and no other master would take it over"
            );
            let fix = format!(
                "run keepalived or kube-vip on the other masters too, or move {address} to one of them"
            );
            return Err(Refusal::new(RefusalId::EndpointInUse, what, fix));
        }
    }
    if let Some(setting) = checks.pinned_daemons.first() {
        let what = format!("a DaemonSet depends on a master that is to leave\n{setting}");
        let fix = "change that setting first, and wait until its pods have restarted";
        return Err(Refusal::new(RefusalId::EndpointInUse, what, fix));
    }
    ensure_balancers_keep_a_master(spec, checks)
}

fn reaches_a_staying_master(spec: &ClusterSpec, balancer: &Balancer) -> bool {
    let mut staying = spec.control_planes();
    staying.any(|master| balancer.reached.contains(&master.name))
}

/// Nothing has made the operator's load balancer use the masters that have joined since it was set up.
fn ensure_balancers_keep_a_master(spec: &ClusterSpec, checks: &NodeChecks) -> Result<(), Refusal> {
    let is_stranded = |balancer: &&Balancer| {
        !balancer.reached.is_empty()
            && !balancer.is_on_leaving_master
            && !reaches_a_staying_master(spec, balancer)
    };
    let Some(Balancer {
        server, reached, ..
    }) = checks.balancers.iter().find(is_stranded)
    else {
        return Ok(());
    };
    let leaving = some_of(reached.iter().map(NodeName::as_str));
    let what = format!(
        "every connection to {server} has reached {leaving}, so the nodes would lose the API"
    );
    let fix = format!(
        "first let the masters that stay join, add them to that load balancer, and take {leaving} \
         out of it"
    );
    Err(Refusal::new(RefusalId::EndpointInUse, what, fix))
}

/// Warns of a load balancer that was not seen to reach a master that stays, but may do so.
pub(super) fn balancer_warning(spec: &ClusterSpec, checks: &NodeChecks) -> Option<String> {
    let mut balancers = checks.balancers.iter();
    let unproven = balancers.find(|it| !reaches_a_staying_master(spec, it))?;
    Some(format!(
        "No connection to {} was seen to reach a master that stays. Make sure that it leads to \
         them, or the nodes will lose the API.",
        unproven.server
    ))
}

/// Warns, before masters join, if the endpoint's address would stay with a single one of them.
pub(super) fn single_holder_warning(facts: &ClusterNodes, checks: &NodeChecks) -> Option<String> {
    let mut masters = facts.masters();
    let (name, address) =
        masters.find_map(|master| checks.only_holders.get_key_value(&master.member.name))?;
    Some(format!(
        "Only {name} has the endpoint's address {address}, so the nodes would lose the API with \
         {name}. Run keepalived or kube-vip on the other masters too."
    ))
}

/// kubeadm gives a cluster without an endpoint the first master's address, and many guides give it
/// a name for that address.
pub(super) fn ensure_not_endpoint(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    master: &MemberSpec,
    ways: &[Resolved],
) -> Result<(), Refusal> {
    let name = &master.name;
    let is_leaving = |way: &&Resolved| way.only_master(spec).is_some_and(|only| only.name == *name);
    if let Some(way) = ways.iter().find(is_leaving) {
        let node = &way.node.name;
        let server = &way.server;
        let what =
            format!("{node} uses {server}, which leads only to {name}, and would lose the API");
        let fix = advice!(
            "give the cluster an endpoint first: {}",
            WorkflowRequest::Apply
        );
        return Err(Refusal::new(RefusalId::EndpointInUse, what, fix));
    }
    let endpoint = shared_endpoint(spec).map(|endpoint| endpoint.host.bare());
    let fallback = endpoint.and_then(|name| alias_of(&facts.kube_proxy.daemon_set, &name));
    if fallback == Some(master.address) && !facts.other_nodes.is_empty() {
        let nodes = some_of(facts.other_nodes.iter().map(|node| node.name.as_str()));
        let what = format!("apply has not reached {nodes}, which may still use {name}");
        let fix = advice!(
            "make {nodes} reachable by ssh or give it state: absent, and run {} while {name} is \
             still present",
            WorkflowRequest::Apply
        );
        return Err(Refusal::new(RefusalId::EndpointInUse, what, fix));
    }
    Ok(())
}

/// A name may have the addresses of several masters, all of which leave or have left.
pub(super) fn ensure_name_keeps_a_master(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    master: &MemberSpec,
    ways: &[Resolved],
    servers: Servers,
) -> Result<(), Refusal> {
    // Only `apply` sets a bare master up before the others leave.
    let bare = facts
        .masters()
        .filter(|node| servers == Servers::Present && !node.has_apiserver());
    let gone = spec.absent.iter().chain(bare.map(|node| &node.member));
    let gone: Vec<_> = gone.flat_map(MemberSpec::addresses).collect();
    let is_stranded = |way: &&Resolved| {
        master.addresses().any(|own| way.addresses.contains(&own))
            && way.addresses.iter().all(|address| gone.contains(address))
    };
    let Some(way) = ways.iter().find(is_stranded) else {
        return Ok(());
    };
    let node = &way.node.name;
    let host = &way.server.host;
    let what = format!(
        "{node} uses {host}, which leads to no master that stays, and would lose the API with {}",
        master.name
    );
    let fix = format!("give the name {host} the address of a master that stays");
    Err(Refusal::new(RefusalId::EndpointInUse, what, fix))
}
