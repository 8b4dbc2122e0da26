//! Finds out which masters the operator's load balancer leads to.
//!
//! Its configuration is out of reach, so a node connects to it several times. Each apiserver presents
//! a certificate of its own, which tells where a connection has arrived.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use etcdha_host::files::FileError;
use etcdha_host::{Hosts, probe, tls_probe};
use etcdha_inventory::nodes::{Balancer, ClusterNodes, Resolved};
use etcdha_model::{Host, MemberSpec, NodeName};
use futures_util::future::join_all;

use crate::Cluster;

/// A balancer that chooses at random between two masters misses one of them once in a million runs.
const CONNECTIONS: usize = 20;

/// Tries each server in `ways` that is a load balancer, if a master leaves.
pub(super) async fn observe(
    spec: &Cluster,
    facts: &ClusterNodes,
    ways: &[Resolved],
    timeout: Duration,
) -> Result<Vec<Balancer>, FileError> {
    let leaving = facts.leaving().map(|absent| &absent.member);
    let leaving: Vec<_> = leaving.filter(|member| !member.is_worker()).collect();
    let staying = facts.masters().filter(|master| master.has_apiserver());
    let staying = staying.map(|master| &master.member);
    let masters: Vec<_> = staying.chain(leaving.iter().copied()).collect();
    let mut balancers: Vec<Balancer> = Vec::new();
    for way in ways.iter().filter(|way| is_balancer(spec, way)) {
        let is_known = balancers.iter().any(|known| known.server == way.server);
        let from_node = Hosts::as_seen_from(&spec.host(&way.node));
        let Some(from_node) = from_node.filter(|_| !is_known) else {
            continue;
        };
        let mut is_on_leaving_master = false;
        for master in &leaving {
            is_on_leaving_master |= probe::can_listen(&spec.host(master), way.addresses[0])?;
        }
        balancers.push(Balancer {
            server: way.server.clone(),
            reached: reached(spec, &from_node, way, &masters, timeout).await,
            is_on_leaving_master,
        });
    }
    Ok(balancers)
}

/// The masters' own addresses have other guards, and the front end follows the cluster file.
fn is_balancer(spec: &Cluster, way: &Resolved) -> bool {
    let is_known = |address: &IpAddr| {
        let mut masters = spec.control_planes().chain(&spec.absent);
        let is_own = address.is_loopback()
            || masters.any(|master| master.addresses().any(|own| own == *address));
        (is_own && way.server.port == spec.apiserver.port)
            || [spec.frontend.vip, spec.frontend.second_vip].contains(&Some(*address))
    };
    // `apply` gives etcdha's own proxies the new list of masters.
    let is_managed = spec.frontend.proxy.program.is_some();
    !is_managed && !way.addresses.is_empty() && !way.addresses.iter().any(is_known)
}

async fn reached(
    spec: &Cluster,
    from_node: &Hosts,
    way: &Resolved,
    masters: &[&MemberSpec],
    timeout: Duration,
) -> BTreeSet<NodeName> {
    let presented = async |address: IpAddr, port: u16| {
        let found = tls_probe::probe(from_node, &Host::Ip(address), port, timeout).await;
        found.ok()?.chain.into_iter().next()
    };
    let own = masters
        .iter()
        .map(|master| presented(master.address, spec.apiserver.port));
    // These are open at the same time, so that a balancer which counts connections spreads them.
    let addresses = way.addresses.iter().cycle().take(CONNECTIONS);
    let through = addresses.map(|address| presented(*address, way.server.port));
    let (own, through) = tokio::join!(join_all(own), join_all(through));
    let mut reached = BTreeSet::new();
    for (master, certificate) in masters.iter().zip(&own) {
        // A certificate that several masters share tells nothing.
        let is_unique = own.iter().filter(|other| *other == certificate).count() == 1;
        if certificate.is_some() && is_unique && through.contains(certificate) {
            reached.insert(master.name.clone());
        }
    }
    reached
}
