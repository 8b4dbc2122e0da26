//! Finds the masters through which the nodes reach the API, and refuses to remove them.

use std::net::IpAddr;

use etcdha_host::files::FileError;
use etcdha_host::{parallel_map, probe};
use etcdha_manifest::kubeadm::kube_proxy::alias_of;
use etcdha_model::{ClusterSpec, Endpoint, MemberSpec, RefusalId};
use etcdha_planner::examine::control_plane::some_of;

use super::endpoint::shared_endpoint;
use super::facts::{Facts, NodeFacts};
use super::resolve::Resolved;
use crate::{Cluster, ObserveError, Refusal};

/// Programs that move an address to another host when its holder goes.
const ADDRESS_MOVERS: [&str; 2] = ["keepalived", "kube-vip"];

/// Which servers the nodes have when the masters leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Servers {
    /// Those that they have now, as with `reset`.
    Present,
    /// The cluster file's endpoint, which `apply` gives them first.
    Declared,
}

/// Checks the absent masters that are still nodes of the cluster.
pub(super) fn ensure_unused(
    spec: &Cluster,
    facts: &Facts,
    servers: Servers,
) -> Result<(), ObserveError> {
    let leaving = facts.absent.iter().filter(|absent| absent.has_joined());
    let leaving = leaving.map(|absent| &absent.member);
    let leaving: Vec<_> = leaving.filter(|member| !member.is_worker()).collect();
    if leaving.is_empty() {
        return Ok(());
    }
    let joined = facts.nodes.iter().filter(|node| node.has_joined());
    let ways = parallel_map(joined, |node| {
        let used = servers_of(spec, facts, node, servers).into_iter();
        let ways = used.map(|server| Resolved::observe(spec, &node.member, &server));
        ways.collect::<Result<Vec<_>, _>>()
    });
    let ways = ways.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
    for master in leaving {
        ensure_not_endpoint(spec, facts, master, &ways)?;
        ensure_name_keeps_a_master(spec, facts, master, &ways, servers)?;
        if let Some(address) = held_address(spec, facts, master, &ways)? {
            let name = &master.name;
            let what = format!(
                "{name} has the endpoint's address {address}, and no other master would take it over"
            );
            let fix = format!(
                "run keepalived or kube-vip on the other masters too, or move {address} to one of them"
            );
            return Err(Refusal::new(RefusalId::EndpointInUse, what, fix).into());
        }
    }
    Ok(())
}

/// Warns, before masters join, if the endpoint's address would stay with a single one of them.
pub(super) fn single_holder_warning(
    spec: &Cluster,
    facts: &Facts,
) -> Result<Option<String>, ObserveError> {
    let endpoint = shared_endpoint(spec).filter(|_| spec.frontend.vip.is_none());
    let Some(endpoint) = endpoint.filter(|_| facts.masters().any(NodeFacts::is_new_master)) else {
        return Ok(None);
    };
    for master in facts.masters().filter(|master| master.has_apiserver()) {
        let way = Resolved::observe(spec, &master.member, &endpoint)?;
        if let Some(address) = held_address(spec, facts, &master.member, &[way])? {
            let name = &master.member.name;
            return Ok(Some(format!(
                "Only {name} has the endpoint's address {address}, so the nodes would lose the API \
                 with {name}. Run keepalived or kube-vip on the other masters too."
            )));
        }
    }
    Ok(None)
}

fn servers_of(
    spec: &ClusterSpec,
    facts: &Facts,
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

/// kubeadm gives a cluster without an endpoint the first master's address, and many guides give it
/// a name for that address. Pure.
pub(super) fn ensure_not_endpoint(
    spec: &ClusterSpec,
    facts: &Facts,
    master: &MemberSpec,
    ways: &[Resolved],
) -> Result<(), Refusal> {
    let name = &master.name;
    let is_leaving = |way: &&Resolved| way.only_master(spec).is_some_and(|only| only.name == *name);
    if let Some(way) = ways.iter().find(is_leaving) {
        let (node, server) = (&way.node.name, &way.server);
        let what =
            format!("{node} uses {server}, which leads only to {name}, and would lose the API");
        let fix = "give the cluster an endpoint first: etcdha apply";
        return Err(Refusal::new(RefusalId::EndpointInUse, what, fix));
    }
    let endpoint = shared_endpoint(spec).map(|endpoint| endpoint.host.bare());
    let fallback = endpoint.and_then(|name| alias_of(&facts.kube_proxy.daemon_set, &name));
    if fallback == Some(master.address) && !facts.other_nodes.is_empty() {
        let nodes = some_of(facts.other_nodes.iter().map(|node| node.name.as_str()));
        let what = format!("apply has not reached {nodes}, which may still use {name}");
        let fix = format!(
            "make {nodes} reachable by ssh or give it state: absent, and run etcdha apply while \
             {name} is still present"
        );
        return Err(Refusal::new(RefusalId::EndpointInUse, what, fix));
    }
    Ok(())
}

/// A name may have the addresses of several masters, all of which leave or have left. Pure.
pub(super) fn ensure_name_keeps_a_master(
    spec: &ClusterSpec,
    facts: &Facts,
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
    let (node, host) = (&way.node.name, &way.server.host);
    let what = format!(
        "{node} uses {host}, which leads to no master that stays, and would lose the API with {}",
        master.name
    );
    let fix = format!("give the name {host} the address of a master that stays");
    Err(Refusal::new(RefusalId::EndpointInUse, what, fix))
}

/// Finds an address in use that is not in the cluster file, and that only this master has.
fn held_address(
    spec: &Cluster,
    facts: &Facts,
    master: &MemberSpec,
    ways: &[Resolved],
) -> Result<Option<IpAddr>, FileError> {
    let mut addresses: Vec<_> = ways.iter().flat_map(|way| way.addresses.clone()).collect();
    addresses.retain(|address| {
        let is_listed = master.addresses().any(|own| own == *address);
        !is_listed && ![spec.frontend.vip, spec.frontend.second_vip].contains(&Some(*address))
    });
    addresses.sort();
    addresses.dedup();
    'addresses: for address in addresses {
        if !probe::can_listen(&spec.host(master), address)? {
            continue;
        }
        for other in facts.masters().filter(|other| other.member != *master) {
            let node = spec.node(&other.member);
            let mut may_take_it = probe::can_listen(&node.host, address)?;
            for program in ADDRESS_MOVERS {
                may_take_it |= node.runs(program)?;
            }
            if may_take_it {
                continue 'addresses;
            }
        }
        return Ok(Some(address));
    }
    Ok(None)
}
