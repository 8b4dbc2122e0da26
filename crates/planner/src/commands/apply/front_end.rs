//! Plans the front ends of the nodes, and the proxies for clients outside the cluster.

use etcdha_inventory::node_setup::NodeSetup;
use etcdha_inventory::nodes::{ClusterNodes, NodeChecks};
use etcdha_model::{ApiserverUrl, ClusterSpec, Host, NodeName, Refusal};
use etcdha_steps::{Plan, Step};

use super::stage::of_steps;
use super::{ApplyFacts, clients};
use crate::commands::frontend::install::{InstallRequest, plan_with_ca};
use crate::commands::frontend::proxy;
use crate::frontend_files::FrontendKind;
use crate::guards::known::require_present;

/// Longest wait for keepalived to give the address to a proxy, in seconds.
const PROXY_TIMEOUT: u64 = 60;

/// Returns the request of `frontend install` that `apply` makes for its nodes.
pub fn request(spec: &ClusterSpec, facts: &ClusterNodes) -> InstallRequest {
    InstallRequest {
        nodes: facts.names(),
        // A pod would start only after the join that needs it.
        default_kind: Some(FrontendKind::Unit),
        may_take_name: true,
        ..InstallRequest::new(spec)
    }
}

/// Plans `frontend install`. Its notes are left out, because they name what `apply` does next.
/// The masters `starting` are about to create the cluster together with the first one.
pub(super) fn install(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    setup: &NodeSetup,
    starting: Vec<NodeName>,
) -> Result<Plan, Refusal> {
    if spec.frontend.vip.is_none() {
        return Ok(Plan::default());
    }
    let found = require_present(&setup.front_ends, "the state of the front ends")?;
    let mut hosts = found.hosts.clone();
    for host in &mut hosts {
        let mut masters = facts.masters();
        if masters.any(|master| master.member.name == host.name && !facts.is_serving(master)) {
            host.serves = false;
        }
    }
    // A host that was reset by hand may have another cluster's CA in its old front end, so the hosts'
    // own copies do not count.
    let request = InstallRequest {
        starting,
        ..request(spec, facts)
    };
    let plan = plan_with_ca(&request, &hosts, || Ok(found.ca.clone()))?;
    Ok(of_steps(
        plan.steps.into_iter().map(Step::independent).collect(),
    ))
}

pub(super) fn start_proxies(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    setup: &NodeSetup,
) -> Result<Plan, Refusal> {
    let planned = proxy::plan(
        spec,
        require_present(&setup.proxies, "the state of the proxies")?,
    )?;
    let mut plan = Plan {
        notes: planned.notes,
        ..of_steps(planned.services)
    };
    if !plan.is_empty()
        && let (Some(outside), Some(node)) = (spec.frontend.proxy.outside(), facts.nodes.last())
    {
        let url = ApiserverUrl::https(Host::Ip(outside.ip()), outside.port());
        let wait = clients::wait(facts, node, url, PROXY_TIMEOUT);
        plan.steps.push(Step::new(wait.on, wait.action));
    }
    Ok(plan)
}

/// Refuses what would keep the proxies from working.
///
/// # Errors
/// A host is unfit for them, or their address is taken.
pub fn check_proxies(observed: &ApplyFacts, checks: &NodeChecks) -> Result<(), Refusal> {
    let (spec, _) = observed.require_nodes()?;
    let hosts = require_present(&observed.setup.proxies, "the state of the proxies")?;
    proxy::check(spec, hosts, checks.sees_proxy_address.as_ref())
}
