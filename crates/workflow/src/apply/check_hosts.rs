//! Checks the hosts that `apply` is going to join or reset, and the virtual address before its first
//! use.

use std::net::SocketAddr;

use etcdha_clients::apiserver::ListedNode;
use etcdha_host::node::check::{Rule, evaluate};
use etcdha_host::probe::{self, ConnectResult, ProbeRequest};
use etcdha_host::tcp::{self, TcpProbeResult};
use etcdha_host::{kubeadm, parallel_map};
use etcdha_inventory::nodes::{AbsentFacts, ClusterNodes, NodeFacts};
use etcdha_model::{KubernetesVersion, MemberSpec, RefusalId, Severity};
use etcdha_planner::commands::apply::preflight::check_programs;

use super::{ApplyRequest, shared_files};
use crate::frontend::proxy;
use crate::node::check::{KUBELET_PORT, SlowProbes, observe_hosts};
use crate::packages::Packages;
use crate::{Cluster, ObserveError, Refusal};

/// Returns the first refusal that applies.
pub(super) async fn check(
    request: &ApplyRequest,
    facts: &ClusterNodes,
) -> Result<(), ObserveError> {
    let spec = &request.spec;
    let is_new = |node: &&NodeFacts| !node.has_joined() || node.is_new_master();
    let new: Vec<_> = facts.nodes.iter().filter(is_new).collect();
    let cluster = facts.kubeadm.config.version();
    let programs = parallel_map(&new, |node| versions(request, node));
    for (node, found) in new.iter().zip(programs) {
        check_programs(&node.member, found?, cluster.as_ref())?;
        if let Some(listed) = node.listed.as_ref().filter(|_| !node.has_joined()) {
            check_old_node(request, &node.member, listed).await?;
        }
    }
    if !new.is_empty() {
        check_findings(request, facts, &new)?;
    }
    let packaged = request
        .packages
        .as_ref()
        .and_then(|it| it.index().file("kubectl"));
    if !request.inputs.addons.is_empty() && packaged.is_none() {
        check_kubectl(spec, facts, "apply the add-ons")?;
    }
    check_leaving(request, facts).await?;
    proxy::check(spec, &facts.names())?;
    check_vip(spec, facts)
}

/// The releases of kubeadm and the kubelet with which a host is going to join.
pub(super) fn versions(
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

pub(super) async fn check_leaving(
    request: &ApplyRequest,
    facts: &ClusterNodes,
) -> Result<(), ObserveError> {
    for absent in &facts.absent {
        check_absent(request, facts, absent).await?;
    }
    Ok(())
}

fn check_kubectl(spec: &Cluster, facts: &ClusterNodes, purpose: &str) -> Result<(), ObserveError> {
    for source in spec.nodes(spec.member(&facts.source)) {
        if !kubeadm::has_kubectl(&source.host)? {
            let what = format!("{} has no kubectl to {purpose}", source.name);
            return Err(
                Refusal::new(RefusalId::KubernetesMissing, what, "install it there").into(),
            );
        }
    }
    Ok(())
}

async fn check_absent(
    request: &ApplyRequest,
    facts: &ClusterNodes,
    absent: &AbsentFacts,
) -> Result<(), ObserveError> {
    let spec = &request.spec;
    let member = &absent.member;
    if !absent.has_joined() {
        if let Some(listed) = &absent.listed {
            check_old_node(request, member, listed).await?;
        }
        return Ok(());
    }
    check_programs(member, kubeadm::versions(&spec.host(member))?, None)?;
    check_kubectl(spec, facts, &format!("drain {}", member.name))?;
    for source in spec.nodes(spec.member(&facts.source)) {
        // The reset must not delete the last copy of a CA's key.
        if !member.is_worker() {
            shared_files::list(spec, &source, &facts.kubeadm.config, &[])?;
        }
    }
    Ok(())
}

/// The Node of a host that has not joined is deleted, so no kubelet may be using it. A Node stays
/// ready for up to a minute after its kubelet has gone.
async fn check_old_node(
    request: &ApplyRequest,
    member: &MemberSpec,
    listed: &ListedNode,
) -> Result<(), Refusal> {
    if !listed.is_ready {
        return Ok(());
    }
    let own = listed
        .address
        .filter(|it| member.addresses().any(|ip| ip == *it));
    if let Some(address) = own {
        let found = tcp::probe(
            &request.spec.hosts,
            address,
            KUBELET_PORT,
            request.access.timeout,
        )
        .await;
        if found == TcpProbeResult::Refused {
            return Ok(());
        }
    }
    let (name, node) = (&member.name, &listed.name);
    let what = format!("the Node {node} is ready, but its kubelet was not found on {name}");
    let fix = "correct its name, address or ssh: in the cluster file; if the Node's machine is \
               gone, wait a minute";
    Err(Refusal::new(RefusalId::NodeNameTaken, what, fix))
}

/// Refuses the errors of `node check` that `node prepare` does not correct.
fn check_findings(
    request: &ApplyRequest,
    facts: &ClusterNodes,
    new: &[&NodeFacts],
) -> Result<(), ObserveError> {
    let spec = &request.spec;
    let gets_runtime = request.packages.as_ref().is_some_and(Packages::has_runtime);
    let mut names: Vec<_> = new.iter().map(|node| node.member.name.clone()).collect();
    // For its clock, and for its way to the new hosts.
    names.push(facts.source.clone());
    // So that their ports are not taken for closed.
    let (all, reachable) = (spec.members.iter().map(|it| &it.name), facts.names());
    names.extend(all.filter(|name| !reachable.contains(name)).cloned());
    let mut findings = evaluate(&observe_hosts(spec, &names, SlowProbes::None)?.checked);
    findings.retain(|it| {
        let is_final = matches!(
            it.rule,
            Rule::PortTaken | Rule::PortClosed | Rule::ClockDiffers
        ) || (it.rule == Rule::NoRuntime && !gets_runtime)
            || (it.rule == Rule::CgroupDriverDiffers
                && new.iter().any(|node| node.member.name == it.location));
        is_final && it.severity == Severity::Error
    });
    let Some(first) = findings.first() else {
        return Ok(());
    };
    let lines = findings
        .iter()
        .map(|it| format!("{}: {}", it.location, it.message));
    let fix = format!("on {}: {}", first.location, first.fix);
    Err(Refusal::new(RefusalId::HostUnfit, Vec::from_iter(lines).join("\n"), fix).into())
}

/// A front end would hide whatever serves at its address already.
fn check_vip(spec: &Cluster, facts: &ClusterNodes) -> Result<(), ObserveError> {
    let services = spec.node_frontend().services.into_keys();
    let request = ProbeRequest {
        servers: services
            .map(|it| SocketAddr::new(it.vip, it.port))
            .collect(),
        expects_silence: true,
        ..ProbeRequest::default()
    };
    let is_installed = facts.nodes.iter().any(|node| !node.frontend.is_empty());
    let Some(first) = facts.nodes.first().filter(|_| !is_installed) else {
        return Ok(());
    };
    let node = spec.node(&first.member);
    let results = probe::run(&node.host, &request)?.servers;
    let mut results = request.servers.iter().zip(results);
    let Some((address, _)) = results.find(|(_, result)| *result == ConnectResult::Open) else {
        return Ok(());
    };
    let what = format!("something answers at {address}, as seen from {}", node.name);
    let fix = "choose another frontend.vip; if that is your load balancer, name it under \
               apiserver.controlPlaneEndpoint instead";
    Err(Refusal::new(RefusalId::VipInUse, what, fix).into())
}
