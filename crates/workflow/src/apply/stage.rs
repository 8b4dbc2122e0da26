//! The phases of `apply` other than the changes of etcd's members.

use etcdha_inventory::nodes::{ClusterNodes, NODE_CA};
use etcdha_model::{ApiserverUrl, Host, NodeName};
use etcdha_plan::{Action, MakeLeaves, Plan, SetDrained, Step, Target};
use etcdha_planner::commands::apply::endpoint::shared_endpoint;
use etcdha_planner::commands::apply::{self as planner, addons, clients, join, kube_proxy};

use super::{ApplyRequest, absent, dns, http_proxy, newcomers, observe};
use crate::frontend::files::FrontendKind;
use crate::frontend::install::{self, InstallRequest};
use crate::frontend::proxy;
use crate::node::prepare;
use crate::{Cluster, ObserveError, certs, packages};

/// Longest wait for keepalived to give the address to a proxy, in seconds.
const PROXY_TIMEOUT: u64 = 60;

/// A phase. Each plans only what is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Brings programs and images to the hosts.
    Packages,
    /// Writes the default endpoint to the cluster file.
    Declare,
    /// Deletes the Nodes of absent hosts that are gone.
    DeleteNodes,
    /// Runs kubeadm's checks on the new masters, and pulls their images.
    Preflight,
    /// Prepares the hosts that have not joined.
    Prepare,
    /// Puts the endpoint into kubeadm's configuration and the apiservers' certificates, and readies
    /// the running masters for others.
    Configure,
    /// Keeps the kubelets' requests for the API away from an HTTP proxy.
    BypassProxy,
    /// Prepares kube-proxy for the front end and the endpoint.
    KubeProxy,
    /// Installs the front end.
    Frontend,
    /// Points kubeconfigs and ConfigMaps at the endpoint.
    Clients,
    /// Joins hosts as nodes.
    Join,
    /// Starts the control plane on new masters.
    ControlPlane,
    /// Lets new masters resolve the endpoint to themselves.
    OwnApiserver,
    /// Starts the proxies for clients outside the cluster.
    Proxy,
    /// Applies the add-ons.
    Addons,
    /// Gives cluster DNS a pod on a second node.
    SpreadDns,
    /// Lets the front ends use an apiserver again that a killed run has drained.
    Undrain,
    /// Evicts the pods of an absent node.
    Drain(NodeName),
    /// Resets the host of an absent node, and deletes its Node.
    Reset(NodeName),
}

impl Stage {
    /// Plans it from the `initial` facts, as a prediction, or else from what it observes now.
    pub(crate) async fn plan(
        &self,
        request: &ApplyRequest,
        initial: Option<&ClusterNodes>,
    ) -> Result<Plan, ObserveError> {
        let spec = &request.spec;
        let facts = match initial {
            Some(facts) => facts,
            None => &Box::pin(self.observe(request)).await?,
        };
        let (headline, mut plan) = match self {
            Self::Packages => ("install the packages", packages(request, facts)?),
            Self::Declare => ("declare the endpoint", declare(request)),
            Self::Proxy => ("start the proxies", proxies(spec, facts)?),
            Self::Addons => (
                "apply the add-ons",
                of_steps(addons::plan(&request.planning(), facts)),
            ),
            Self::SpreadDns => ("spread CoreDNS", dns::plan(request, facts).await?),
            Self::Undrain => ("undrain an apiserver", undrain(facts)),
            Self::DeleteNodes => (
                "delete old Nodes",
                of_steps(planner::absent::delete_nodes(facts)),
            ),
            Self::Drain(name) => (
                "drain a node",
                of_steps(Vec::from_iter(planner::absent::drain(
                    &request.planning(),
                    facts,
                    name,
                ))),
            ),
            Self::Reset(name) => ("reset a node", of_steps(absent::reset(spec, facts, name)?)),
            Self::Preflight => (
                "check the new masters",
                of_steps(join::preflight(&request.planning(), facts)),
            ),
            Self::Prepare => ("prepare the new hosts", prepare(spec, facts)?),
            Self::Configure => ("give the masters the endpoint", configure(spec, facts)?),
            Self::BypassProxy => (
                "extend the kubelets' NO_PROXY",
                of_steps(http_proxy::plan(spec, facts)?),
            ),
            Self::KubeProxy => (
                "prepare kube-proxy",
                kube_proxy::before_frontend(spec, facts),
            ),
            Self::Frontend => ("install the front end", frontend(spec, facts, &[])?),
            Self::Clients => ("let clients use the endpoint", clients::plan(spec, facts)),
            Self::Join => (
                "join the nodes",
                of_steps(join::nodes(&request.planning(), facts)),
            ),
            Self::ControlPlane => (
                "start the new control planes",
                of_steps(join::control_planes(&request.planning(), facts)),
            ),
            Self::OwnApiserver => {
                let new = facts.masters().filter(|it| !it.has_apiserver());
                let new: Vec<_> = new.map(|it| &it.member.name).collect();
                let mut plan = frontend(spec, facts, &new)?;
                // All else in a prediction is done by the first installation.
                plan.steps
                    .retain(|step| initial.is_none() || sets_own_name(step, &new));
                ("let new masters use their own apiservers", plan)
            }
        };
        plan.headline = headline.to_owned();
        Ok(plan)
    }

    /// Returns true if earlier phases can give it work that its prediction does not have. Otherwise
    /// a phase that is predicted to be empty need not observe the cluster again.
    pub(crate) fn may_gain_work(&self, request: &ApplyRequest) -> bool {
        match self {
            Self::Preflight
            | Self::Declare
            | Self::DeleteNodes
            | Self::KubeProxy
            | Self::Proxy
            | Self::Addons
            | Self::Undrain => false,
            Self::Prepare | Self::BypassProxy => request.packages.is_some(),
            _ => true,
        }
    }

    async fn observe(&self, request: &ApplyRequest) -> Result<ClusterNodes, ObserveError> {
        let mut facts = Box::pin(observe::observe(request)).await?;
        if matches!(
            self,
            Self::Preflight | Self::Configure | Self::Join | Self::ControlPlane
        ) {
            facts.newcomers = Box::pin(newcomers::observe(request, &facts)).await?;
        }
        Ok(facts)
    }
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

fn undrain(facts: &ClusterNodes) -> Plan {
    let mut steps = Vec::new();
    for node in &facts.nodes {
        steps.extend(
            node.drained
                .iter()
                .map(|it| SetDrained::step(&node.member.name, *it, false)),
        );
    }
    of_steps(steps)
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

pub(super) fn of_steps(steps: Vec<Step>) -> Plan {
    Plan {
        steps,
        ..Plan::default()
    }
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
