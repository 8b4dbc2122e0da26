//! Finds the masters through which the nodes reach the API.

use crate::hosts::shared_address::is_only_holder;
use std::net::IpAddr;

use etcdha_host::files::FileError;
use etcdha_host::parallel_map;
use etcdha_inventory::nodes::{ClusterNodes, NodeChecks, NodeFacts, Resolved};
use etcdha_model::MemberSpec;
use etcdha_planner::commands::apply::endpoint::shared_endpoint;
use etcdha_planner::commands::apply::still_used::{Servers, servers_of};

use crate::Cluster;
use crate::apply::resolve::resolve;

/// Adds how the nodes find their servers if a master leaves, and who holds the endpoint's address if
/// one leaves or joins.
pub(super) fn observe(
    spec: &Cluster,
    facts: &ClusterNodes,
    servers: Servers,
    checks: &mut NodeChecks,
) -> Result<(), FileError> {
    let leaving = facts.leaving().map(|absent| &absent.member);
    let leaving: Vec<_> = leaving.filter(|member| !member.is_worker()).collect();
    if !leaving.is_empty() {
        let joined = facts.nodes.iter().filter(|node| node.has_joined());
        let ways = parallel_map(joined, |node| {
            let used = servers_of(spec, facts, node, servers).into_iter();
            let ways = used.map(|server| resolve(spec, &node.member, &server));
            ways.collect::<Result<Vec<_>, _>>()
        });
        checks.ways = ways.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
    }
    for master in leaving {
        let address = held_address(spec, facts, master, &checks.ways)?;
        checks
            .only_holders
            .extend(address.map(|address| (master.name.clone(), address)));
    }
    let grows = servers == Servers::Declared && facts.masters().any(NodeFacts::is_new_master);
    if let Some(endpoint) = shared_endpoint(spec).filter(|_| grows && spec.frontend.vip.is_none()) {
        for master in facts.masters().filter(|master| master.has_apiserver()) {
            let way = resolve(spec, &master.member, &endpoint)?;
            let address = held_address(spec, facts, &master.member, &[way])?;
            checks
                .only_holders
                .extend(address.map(|address| (master.member.name.clone(), address)));
        }
    }
    Ok(())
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
    let masters = Vec::from_iter(facts.masters().map(|it| spec.node(&it.member)));
    for address in addresses {
        if is_only_holder(&spec.node(master), &masters, address)? {
            return Ok(Some(address));
        }
    }
    Ok(None)
}
