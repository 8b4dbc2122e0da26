//! Plans the phases of `apply` that read more of the hosts than the inventory has.

use etcdha_inventory::nodes::{ClusterNodes, NODE_CA};
use etcdha_model::{ApiserverUrl, Host, NodeName};
use etcdha_planner::commands::apply::endpoint::shared_endpoint;
use etcdha_planner::commands::apply::stage::{HostStage, of_steps};
use etcdha_planner::commands::apply::{clients, join};
use etcdha_steps::{Action, MakeLeaves, Plan, Step, Target};

use super::{ApplyRequest, absent, dns, http_proxy, schedule};
use crate::frontend::files::FrontendKind;
use crate::frontend::install::{self, InstallRequest};
use crate::frontend::proxy;
use crate::node::prepare;
use crate::{Cluster, ObserveError, certs, packages};

/// Longest wait for keepalived to give the address to a proxy, in seconds.
const PROXY_TIMEOUT: u64 = 60;

/// Plans a phase from these facts. With `is_prediction`, they are from before the first phase.
pub(super) async fn plan(
    stage: &HostStage,
    request: &ApplyRequest,
    facts: &ClusterNodes,
    is_prediction: bool,
) -> Result<Plan, ObserveError> {
    let spec = &request.spec;
    let (headline, mut plan) = match stage {
        HostStage::Packages => ("install the packages", packages(request, facts)?),
        HostStage::Declare => ("declare the endpoint", declare(request)),
        HostStage::Proxy => ("start the proxies", proxies(spec, facts)?),
        HostStage::SpreadDns => ("spread CoreDNS", dns::plan(request, facts).await?),
        HostStage::Reset(name) => ("reset a node", of_steps(absent::reset(spec, facts, name)?)),
        HostStage::Schedule => (
            "update the backup schedule",
            schedule::plan(
                request,
                &schedule::ScheduleHosts::of_nodes(facts, is_prediction),
            )?,
        ),
        HostStage::Prepare => ("prepare the new hosts", prepare(spec, facts)?),
        HostStage::Configure => ("give the masters the endpoint", configure(spec, facts)?),
        HostStage::BypassProxy => (
            "extend the kubelets' NO_PROXY",
            of_steps(http_proxy::plan(spec, facts)?),
        ),
        HostStage::Frontend => ("install the front end", frontend(spec, facts, &[])?),
        HostStage::OwnApiserver => {
            let new = facts.masters().filter(|master| !facts.is_serving(master));
            let new: Vec<_> = new.map(|master| &master.member.name).collect();
            let mut plan = frontend(spec, facts, &new)?;
            // All else in a prediction is done by the first installation.
            plan.steps
                .retain(|step| !is_prediction || sets_own_name(step, &new));
            ("let new masters use their own apiservers", plan)
        }
    };
    plan.headline = headline.to_owned();
    Ok(plan)
}

pub(super) fn packages(request: &ApplyRequest, facts: &ClusterNodes) -> Result<Plan, ObserveError> {
    let Some(source) = &request.packages else {
        return Ok(Plan::default());
    };
    let members = facts.nodes.iter().map(|node| &node.member);
    let hosts = packages::observe(source, &request.spec, members)?;
    let plan = packages::plan(source, &hosts)?;
    for (node, host) in facts.nodes.iter().zip(&hosts) {
        packages::ensure_images(source, host, &join::images(&request.spec, facts, node))?;
    }
    Ok(plan)
}

pub(super) fn declare(request: &ApplyRequest) -> Plan {
    let file = request.declaration.clone().map(Action::WriteFile);
    of_steps(Vec::from_iter(
        file.map(|action| Step::new(Target::Operator, action)),
    ))
}

fn proxies(spec: &Cluster, facts: &ClusterNodes) -> Result<Plan, ObserveError> {
    let planned = proxy::plan(spec, &facts.names())?;
    let mut steps = planned.services;
    let outside = spec.frontend.proxy.outside().filter(|_| !steps.is_empty());
    if let Some((outside, node)) = outside.zip(facts.nodes.last()) {
        let url = ApiserverUrl::https(Host::Ip(outside.ip()), outside.port());
        let wait = clients::wait(facts, node, url, PROXY_TIMEOUT);
        steps.push(Step::new(wait.on, wait.action));
    }
    Ok(Plan {
        notes: planned.notes,
        ..of_steps(steps)
    })
}

fn sets_own_name(step: &Step, new: &[&NodeName]) -> bool {
    matches!(&step.action, Action::WriteFile(file) if install::is_hosts_file(&file.path))
        && new.iter().any(|name| step.on == (*name).into())
}

pub(super) fn prepare(spec: &Cluster, facts: &ClusterNodes) -> Result<Plan, ObserveError> {
    let bare = facts.nodes.iter().filter(|node| !node.has_joined());
    let bare: Vec<_> = bare.map(|node| node.member.name.clone()).collect();
    let mut plan = Plan::default();
    if !bare.is_empty() {
        plan = prepare::plan(spec, &prepare::observe(spec, &bare)?)?;
    }
    plan.steps
        .extend(proxy::plan(spec, &facts.names())?.packages);
    Ok(plan)
}

fn configure(spec: &Cluster, facts: &ClusterNodes) -> Result<Plan, ObserveError> {
    let mut plan = facts.kubeadm.update.clone();
    plan.notes
        .retain(|note| !facts.newcomers.outdated_notes.contains(note));
    let record = facts.newcomers.kubeadm_config.clone();
    let record = record.map(|step| Step::new(Target::Cluster, Action::UpdateKubeadmConfig(step)));
    plan.steps.extend(record);
    plan.steps.extend(facts.newcomers.elections.iter().cloned());
    let Some(endpoint) = shared_endpoint(spec) else {
        return Ok(plan);
    };
    let frontend = &spec.frontend;
    let addresses = [frontend.vip, frontend.second_vip, frontend.proxy.address];
    let named = spec.apiserver.cert_sans.iter();
    let named = named.map(|it| it.parse().map_or_else(|_| Host::Dns(it.clone()), Host::Ip));
    let more: Vec<_> = addresses
        .into_iter()
        .flatten()
        .map(Host::Ip)
        .chain(named)
        .collect();
    for node in facts.masters().filter(|node| node.has_apiserver()) {
        let member = &node.member;
        if let Some(leaf) = certs::apiserver::with_host(spec, member, &endpoint.host, &more)? {
            let leaves = MakeLeaves { leaves: vec![leaf] };
            plan.steps
                .push(Step::new(&member.name, Action::MakeLeaves(leaves)));
        }
    }
    Ok(plan)
}

/// Plans the front end as if the masters in `serving` had apiservers. Its notes are left out: they
/// name what `apply` does next.
pub(super) fn frontend(
    spec: &Cluster,
    facts: &ClusterNodes,
    serving: &[&NodeName],
) -> Result<Plan, ObserveError> {
    if spec.frontend.vip.is_none() {
        return Ok(Plan::default());
    }
    let request = InstallRequest {
        spec: spec.clone(),
        nodes: facts.names(),
        kind: None,
        // A pod would start only after the join that needs it.
        default_kind: Some(FrontendKind::Unit),
        image: None,
        binary: None,
    };
    let mut nodes = install::observe(&request)?;
    for node in &mut nodes {
        node.serves &= facts
            .masters()
            .all(|master| master.member.name != node.name || facts.is_serving(master));
        node.serves |= serving.contains(&&node.name);
        node.may_take_name = true;
    }
    // A host that was reset by hand may have another cluster's CA in its old front end. Only a
    // prediction for a new cluster finds no CA at all.
    let mut source = spec.nodes(spec.member(&facts.source)).into_iter();
    let ca = source
        .next()
        .map(|it| it.read(NODE_CA.as_ref()))
        .transpose()?;
    let ca = String::from_utf8_lossy(&ca.flatten().unwrap_or_default()).into_owned();
    let steps = install::plan_with_ca(&request, &nodes, || Ok(ca))?
        .steps
        .into_iter();
    Ok(of_steps(steps.map(Step::independent).collect()))
}
