//! Finds the masters through which the nodes reach the API, and refuses to remove them.

use std::net::IpAddr;

use etcdha_host::files::FileError;
use etcdha_host::{parallel_map, probe};
use etcdha_inventory::nodes::{ClusterNodes, NodeFacts, Resolved};
use etcdha_model::{MemberSpec, RefusalId};
use etcdha_planner::commands::apply::endpoint::shared_endpoint;
use etcdha_planner::commands::apply::still_used::{
    Servers, ensure_name_keeps_a_master, ensure_not_endpoint, servers_of,
};

use crate::apply::resolve::resolve;
use crate::{Cluster, ObserveError, Refusal};

/// Programs that move an address to another host when its holder goes.
const ADDRESS_MOVERS: [&str; 2] = ["keepalived", "kube-vip"];

/// Checks the absent masters that are still nodes of the cluster.
pub(super) fn ensure_unused(
    spec: &Cluster,
    facts: &ClusterNodes,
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
        let ways = used.map(|server| resolve(spec, &node.member, &server));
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
    facts: &ClusterNodes,
) -> Result<Option<String>, ObserveError> {
    let endpoint = shared_endpoint(spec).filter(|_| spec.frontend.vip.is_none());
    let Some(endpoint) = endpoint.filter(|_| facts.masters().any(NodeFacts::is_new_master)) else {
        return Ok(None);
    };
    for master in facts.masters().filter(|master| master.has_apiserver()) {
        let way = resolve(spec, &master.member, &endpoint)?;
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

/// Finds an address in use that is not in the cluster file, and that only this master has.
fn held_address(
    spec: &Cluster,
    facts: &ClusterNodes,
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
