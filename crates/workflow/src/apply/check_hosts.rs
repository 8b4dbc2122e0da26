//! Looks at the hosts that `apply` is going to join or reset, and at the virtual address before its
//! first use.

use std::net::SocketAddr;

use etcdha_clients::apiserver::{KubeProxy, some_nodes_that_take};
use etcdha_host::node::check::evaluate;
use etcdha_host::probe::{self, ConnectResult, ProbeRequest};
use etcdha_host::{kubeadm, parallel_map, tcp};
use etcdha_inventory::node_setup::SetupPart;
use etcdha_inventory::nodes::{ClusterNodes, NodeChecks, NodeFacts};
use etcdha_inventory::{Fact, Part};
use etcdha_model::host::TcpProbeResult;
use etcdha_model::{KubernetesVersion, NodeName};
use etcdha_planner::commands::apply::ApplyFacts;
use etcdha_planner::commands::apply::facts::no_apiserver;
use etcdha_planner::commands::apply::kube_proxy::is_restart_planned;
use etcdha_planner::commands::apply::masters::ensure_has_keys;
use etcdha_planner::commands::apply::still_used::Servers;
use etcdha_planner::commands::frontend::proxy::is_installed;
use serde_json::Value;

use super::{ApplyRequest, balancers, observe, setup, shared_files, still_used};
use crate::collect::control_plane::daemons_pinned_to;
use crate::collect::schedules::has_schedule;
use crate::frontend::proxy;
use crate::hosts::identity;
use crate::hosts::survey::Survey;
use crate::node::check::{KUBELET_PORT, SlowProbes, observe_hosts};
use crate::{Cluster, ObserveError};

/// Returns the facts about these nodes, and those for the guards of their hosts. With
/// [`Servers::Present`], as for `reset`, no host joins.
pub(crate) async fn survey(
    request: &ApplyRequest,
    facts: &ClusterNodes,
    servers: Servers,
) -> Result<(ApplyFacts, NodeChecks), ObserveError> {
    let spec = &request.spec;
    let mut checks = NodeChecks::default();
    if servers == Servers::Declared {
        observe_joining(request, facts, &mut checks)?;
        checks.kube_proxy_rejection = Box::pin(kube_proxy_rejection(request, facts)).await?;
    }
    Box::pin(observe_leaving(request, facts, &mut checks)).await?;
    still_used::observe(spec, facts, servers, &mut checks)?;
    let timeout = request.access.timeout;
    checks.balancers = Box::pin(balancers::observe(spec, facts, &checks.ways, timeout)).await?;
    checks.without_kubelet = without_kubelet(request, facts).await;
    let needs_kubectl = !request.inputs.addons.is_empty();
    if let Some(source) = spec.member(&facts.source).filter(|_| needs_kubectl) {
        checks.has_kubectl = Fact::Known(kubeadm::has_kubectl(&spec.host(source))?);
    }
    Ok((request.facts_about(Some(facts.clone())), checks))
}

async fn kube_proxy_rejection(
    request: &ApplyRequest,
    facts: &ClusterNodes,
) -> Result<Option<String>, ObserveError> {
    let daemon_set = &facts.kube_proxy.daemon_set;
    if daemon_set.is_null() || !is_restart_planned(&request.spec, facts) {
        return Ok(None);
    }
    let access = observe::access(request, facts)?;
    let trial = KubeProxy::try_new_pod(&access, daemon_set).await;
    Ok(trial.err().map(|error| error.to_string()))
}

/// The releases of kubeadm and the kubelet with which a host is going to join.
pub(crate) fn versions(
    request: &ApplyRequest,
    node: &NodeFacts,
) -> Result<[Option<KubernetesVersion>; 2], ObserveError> {
    Ok(
        match request.packages.as_ref().filter(|_| !node.has_joined()) {
            Some(packages) => [(); 2].map(|()| Some(packages.kubernetes().clone())),
            None => kubeadm::versions(&request.spec.host(&node.member))?,
        },
    )
}

fn observe_joining(
    request: &ApplyRequest,
    facts: &ClusterNodes,
    checks: &mut NodeChecks,
) -> Result<(), ObserveError> {
    let spec = &request.spec;
    if let Some(packages) = &request.packages {
        checks.gets_runtime = packages.has_runtime();
        checks.gets_kubectl = packages.index().file("kubectl").is_some();
    }
    checks.taken_address = taken_address(spec, facts)?;
    let new: Vec<_> = facts.new_nodes().collect();
    if new.is_empty() {
        return Ok(());
    }
    let checked = new.iter().map(|node| &node.member);
    let checked = checked.chain(spec.member(&facts.source));
    let _observation = Survey::of(&[Part::HostCheck]).begin_or_add(spec, checked);
    for (node, found) in new
        .iter()
        .zip(parallel_map(&new, |node| versions(request, node)))
    {
        checks.programs.insert(node.member.name.clone(), found?);
    }
    let mut names: Vec<_> = new.iter().map(|node| node.member.name.clone()).collect();
    // A running master is included, to compare the clocks and to probe the new hosts' ports.
    names.push(facts.source.clone());
    // Hosts that can't be reached are included, so that their ports are not taken for closed.
    let reachable = facts.names();
    let all = spec.members.iter().map(|member| &member.name);
    names.extend(all.filter(|name| !reachable.contains(name)).cloned());
    checks.violations = evaluate(&observe_hosts(spec, &names, SlowProbes::None)?.checked);
    Ok(())
}

async fn observe_leaving(
    request: &ApplyRequest,
    facts: &ClusterNodes,
    checks: &mut NodeChecks,
) -> Result<(), ObserveError> {
    let spec = &request.spec;
    for member in facts.leaving().map(|absent| &absent.member) {
        let programs = kubeadm::versions(&spec.host(member))?;
        checks.programs.insert(member.name.clone(), programs);
        if spec.backup.is_none() && has_schedule(&spec.node(member))? {
            checks.with_schedule.push(member.name.clone());
        }
        // The reset must not delete the last copy of a CA's key.
        if let Some(source) = spec.member(&facts.source).filter(|_| !member.is_worker()) {
            let keys = shared_files::list(spec, &spec.node(source), &facts.kubeadm.config)?;
            ensure_has_keys(&source.name, &keys)?;
        }
    }
    if !checks.with_schedule.is_empty() {
        for node in identity::reachable(spec, spec.all_but_workers()) {
            if has_schedule(&node)? {
                checks.with_schedule.push(node.name);
            }
        }
    }
    let count = facts
        .leaving()
        .filter(|absent| absent.listed.is_some())
        .count();
    if count > 0 {
        let access = observe::access(request, facts)?;
        let open = some_nodes_that_take(&access, &Value::Null, count + 1).await;
        checks.open_nodes = open.map_err(|error| no_apiserver(&[error.to_string()]))?;
        let leaving = facts.leaving().map(|absent| &absent.member);
        for master in leaving.filter(|member| !member.is_worker()) {
            let pinned = Box::pin(daemons_pinned_to(spec, &access, &master.name)).await;
            let pinned = pinned.map_err(|error| no_apiserver(&[error.to_string()]))?;
            checks.pinned_daemons.extend(pinned);
        }
    }
    Ok(())
}

/// Tries the kubelet's port of each host that has not joined, but has a Node that is ready.
async fn without_kubelet(request: &ApplyRequest, facts: &ClusterNodes) -> Vec<NodeName> {
    let present = facts.nodes.iter().filter(|node| !node.has_joined());
    let present = present.map(|node| (&node.member, &node.listed));
    let absent = facts.absent.iter().filter(|node| !node.has_joined());
    let absent = absent.map(|node| (&node.member, &node.listed));
    let mut names = Vec::new();
    for (member, listed) in present.chain(absent).collect::<Vec<_>>() {
        let address = listed
            .as_ref()
            .filter(|node| node.is_ready)
            .and_then(|node| node.address);
        let Some(address) = address.filter(|address| member.addresses().any(|own| own == *address))
        else {
            continue;
        };
        let hosts = &request.spec.hosts;
        if tcp::probe(hosts, address, KUBELET_PORT, request.access.timeout).await
            == TcpProbeResult::Refused
        {
            names.push(member.name.clone());
        }
    }
    names
}

fn taken_address(
    spec: &Cluster,
    facts: &ClusterNodes,
) -> Result<Option<(SocketAddr, NodeName)>, ObserveError> {
    let is_installed = facts.nodes.iter().any(|node| !node.frontend.is_empty());
    let Some(first) = facts.nodes.first().filter(|_| !is_installed) else {
        return Ok(None);
    };
    let services = spec.node_frontend().services.into_keys();
    let request = ProbeRequest {
        servers: services
            .map(|service| SocketAddr::new(service.vip, service.port))
            .collect(),
        expects_silence: true,
        ..ProbeRequest::default()
    };
    let results = probe::run(&spec.host(&first.member), &request)?.servers;
    let mut results = request.servers.iter().zip(results);
    let open = results.find(|(_, result)| *result == ConnectResult::Open);
    Ok(open.map(|(address, _)| (*address, first.member.name.clone())))
}

/// Adds the proxies to the facts from [`survey`], and tries their address if none is installed.
pub(crate) fn add_proxies(
    request: &ApplyRequest,
    observed: &mut ApplyFacts,
    checks: &mut NodeChecks,
) -> Result<(), ObserveError> {
    let spec = &request.spec;
    setup::add(request, &[SetupPart::Proxies], observed)?;
    let hosts = observed
        .setup
        .proxies
        .known()
        .map_or(&[][..], Vec::as_slice);
    let is_new = spec.frontend.proxy.program.is_some() && !hosts.iter().any(is_installed);
    let first = hosts.first().and_then(|host| spec.member(&host.name));
    if is_new
        && let (Some(first), Some(outside)) = (first, spec.frontend.proxy.outside())
        && proxy::is_address_taken(&spec.node(first), outside)?
    {
        checks.sees_proxy_address = Some(first.name.clone());
    }
    Ok(())
}
