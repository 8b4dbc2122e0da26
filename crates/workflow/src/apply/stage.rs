//! The phases of `apply` other than the changes of etcd's members.

use etcdha_model::NodeName;
use etcdha_plan::{Action, MakeLeaves, Plan, Step, Target};

use super::endpoint::shared_endpoint;
use super::facts::Facts;
use super::{ApplyRequest, absent, clients, join, observe};
use crate::frontend::files::FrontendKind;
use crate::frontend::install::{self, InstallRequest};
use crate::node::prepare;
use crate::{Cluster, ObserveError, certs};

/// A phase. Each plans only what is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Writes the default endpoint to the cluster file.
    Declare,
    /// Deletes the Nodes of absent hosts that are gone.
    DeleteNodes,
    /// Prepares the hosts that have not joined.
    Prepare,
    /// Puts the endpoint into kubeadm's configuration and the apiservers' certificates.
    Configure,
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
        initial: Option<&Facts>,
    ) -> Result<Plan, ObserveError> {
        let spec = &request.spec;
        let facts = match initial {
            Some(facts) => facts,
            None => &Box::pin(observe::observe(spec)).await?,
        };
        let (headline, mut plan) = match self {
            Self::Declare => {
                let file = request.declaration.clone().map(Action::WriteFile);
                let step = file.map(|action| Step::new(Target::Operator, action));
                ("declare the endpoint", of_steps(Vec::from_iter(step)))
            }
            Self::DeleteNodes => ("delete old Nodes", of_steps(absent::delete_nodes(facts))),
            Self::Drain(name) => (
                "drain a node",
                of_steps(Vec::from_iter(absent::drain(request, facts, name))),
            ),
            Self::Reset(name) => ("reset a node", of_steps(absent::reset(spec, facts, name)?)),
            Self::Prepare => ("prepare the new hosts", prepare(spec, facts)?),
            Self::Configure => ("give the masters the endpoint", configure(spec, facts)?),
            Self::Frontend => ("install the front end", frontend(spec, facts, &[])?),
            Self::Clients => ("let clients use the endpoint", clients::plan(spec, facts)),
            Self::Join => ("join the nodes", of_steps(join::nodes(request, facts))),
            Self::ControlPlane => (
                "start the new control planes",
                of_steps(join::control_planes(request, facts)),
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
}

fn of_steps(steps: Vec<Step>) -> Plan {
    Plan {
        steps,
        ..Plan::default()
    }
}

fn sets_own_name(step: &Step, new: &[&NodeName]) -> bool {
    matches!(&step.action, Action::WriteFile(file) if install::is_hosts_file(&file.path))
        && new.iter().any(|name| step.on == (*name).into())
}

fn prepare(spec: &Cluster, facts: &Facts) -> Result<Plan, ObserveError> {
    let bare = facts.nodes.iter().filter(|node| !node.has_joined());
    let bare: Vec<_> = bare.map(|node| node.member.name.clone()).collect();
    if bare.is_empty() {
        return Ok(Plan::default());
    }
    Ok(prepare::plan(spec, &prepare::observe(spec, &bare)?)?)
}

fn configure(spec: &Cluster, facts: &Facts) -> Result<Plan, ObserveError> {
    let mut plan = facts.kubeadm.update.clone();
    let Some(endpoint) = shared_endpoint(spec) else {
        return Ok(plan);
    };
    let vips = [spec.frontend.vip, spec.frontend.second_vip];
    let vips: Vec<_> = vips.into_iter().flatten().collect();
    for node in facts.masters().filter(|node| node.has_apiserver()) {
        let member = &node.member;
        if let Some(leaf) = certs::apiserver::with_host(spec, member, &endpoint.host, &vips)? {
            let leaves = MakeLeaves { leaves: vec![leaf] };
            plan.steps
                .push(Step::new(&member.name, Action::MakeLeaves(leaves)));
        }
    }
    Ok(plan)
}

/// Plans the front end as if the masters in `serving` had apiservers. Its notes are left out: they
/// name what `apply` does next.
fn frontend(spec: &Cluster, facts: &Facts, serving: &[&NodeName]) -> Result<Plan, ObserveError> {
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
    }
    let steps = install::plan(&request, &nodes, None)?.steps.into_iter();
    Ok(of_steps(steps.map(Step::independent).collect()))
}
