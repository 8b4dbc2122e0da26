//! The phases of `apply` and `reset` other than the changes of etcd's members. Each plans only what is
//! missing.

use etcdha_inventory::node_setup::{NodeSetup, Server, SetupPart};
use etcdha_inventory::nodes::ClusterNodes;
use etcdha_model::{ClusterSpec, MemberId, NodeName, Refusal};
use etcdha_steps::{Action, Plan, SetDrained, Step, Target};

use super::upgrade::UpgradeStage;
use super::{
    ApplyFacts, absent, addons, backups, certificates, clients, dns, front_end, http_proxy, join,
    kube_proxy, preparation, proxy_restart, repair, wipe,
};
use crate::Planning;
use crate::commands::frontend::published;
use crate::request::NodesRequest;

/// A phase that is planned from what is known about the nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Records that the entries of these absent nodes take effect, each with the node's member.
    RecordRemovals(Vec<(NodeName, Option<MemberId>)>),
    /// Deletes the Nodes of absent hosts that are gone.
    DeleteNodes,
    /// Runs kubeadm's checks on the new masters, and pulls their images.
    Preflight,
    /// Prepares kube-proxy for the front end and the endpoint.
    KubeProxy,
    /// Points kubeconfigs and ConfigMaps at the endpoint. It also lists the masters in `cluster-info`, for
    /// workers that are not in the cluster file.
    Clients {
        /// True if kube-proxy restarts later, while etcd grows.
        postpones_restart: bool,
    },
    /// Joins hosts as nodes.
    Join,
    /// Starts the control plane on new masters.
    ControlPlane,
    Addons,
    /// Lets the front ends use an apiserver again that a killed run has drained.
    RestoreApiservers,
    /// Evicts the pods of an absent node.
    Drain(NodeName),
    /// Brings programs and images to the hosts.
    Packages,
    /// Writes the defaults, such as the endpoint, and the nodes that are brought back to the cluster file.
    Declare,
    /// Prepares the hosts that have not joined.
    Prepare,
    /// Puts the endpoint into kubeadm's configuration and the apiservers' certificates, and readies
    /// the running masters for others.
    Configure,
    /// Keeps the kubelets' requests for the API away from an HTTP proxy.
    BypassProxy,
    Frontend,
    /// Lets new masters resolve the endpoint to themselves.
    OwnApiserver,
    /// Starts the proxies for clients outside the cluster.
    Proxy,
    /// Gives cluster DNS a pod on a second node.
    SpreadDns,
    /// Resets the host of an absent node, and deletes its Node.
    Reset(NodeName),
    /// Takes jobs and secrets from the absent hosts that have only run etcd, and says what these
    /// absent nodes keep, which can't be reached.
    Departures(Vec<NodeName>),
    /// Restarts the components of the control plane with the settings of the file.
    Components,
    /// Lets the apiservers encrypt Secrets, and writes the existing ones again.
    Encryption,
    /// Adds the declared names to the certificates of etcd's members.
    MemberCertificates,
    /// Installs, updates or removes the schedule of `backup:`.
    Schedule,
    /// Upgrades Kubernetes to `kubernetes.version`.
    Upgrade(UpgradeStage),
}

impl Stage {
    /// Returns what [`Stage::plan`] reads besides the nodes.
    pub fn needs(&self) -> &'static [SetupPart] {
        match self {
            Self::Packages => &[SetupPart::Newcomers, SetupPart::Packages],
            Self::Prepare => &[SetupPart::Preparation, SetupPart::Proxies],
            Self::Configure => &[SetupPart::Newcomers, SetupPart::Certificates],
            Self::BypassProxy => &[SetupPart::KubeletUnits],
            Self::Frontend | Self::OwnApiserver => &[SetupPart::FrontEnds],
            Self::Preflight | Self::Join | Self::ControlPlane => &[SetupPart::Newcomers],
            Self::Proxy => &[SetupPart::Proxies],
            Self::SpreadDns => &[SetupPart::Dns],
            Self::Reset(_) => &[SetupPart::Leaving],
            Self::Departures(_) => &[SetupPart::Departed],
            Self::Components | Self::Encryption => &[SetupPart::Components],
            Self::MemberCertificates => &[SetupPart::Certificates],
            Self::Schedule => &[SetupPart::BackupJobs],
            Self::Upgrade(stage) => stage.needs(),
            Self::Declare
            | Self::RecordRemovals(_)
            | Self::DeleteNodes
            | Self::KubeProxy
            | Self::Clients { .. }
            | Self::Addons
            | Self::RestoreApiservers
            | Self::Drain(_) => &[],
        }
    }

    /// The line that stands for it in a plan.
    pub fn headline(&self) -> &'static str {
        match self {
            Self::Packages => "install the packages",
            Self::Preflight => "check the new masters",
            Self::Prepare => "prepare the new hosts",
            Self::Declare => "complete the cluster file",
            Self::RecordRemovals(_) => "record which nodes leave",
            Self::DeleteNodes => "delete old Nodes",
            Self::Configure => "update the masters' configuration",
            Self::BypassProxy => "extend the kubelets' NO_PROXY",
            Self::KubeProxy => "prepare kube-proxy",
            Self::Frontend => "install the front end",
            Self::Clients { .. } => "let clients use the endpoint",
            Self::Join => "join the nodes",
            Self::ControlPlane => "start the new control planes",
            Self::OwnApiserver => "let new masters use their own apiservers",
            Self::Proxy => "start the proxies",
            Self::Addons => "apply the add-ons",
            Self::SpreadDns => "spread CoreDNS",
            Self::RestoreApiservers => "undrain an apiserver",
            Self::Drain(_) => "drain a node",
            Self::Reset(_) => "reset a node",
            Self::Departures(_) => "take the secrets from former members",
            Self::Components => "apply the control plane's settings",
            Self::Encryption => "encrypt the Secrets",
            Self::MemberCertificates => "add names to etcd's certificates",
            Self::Schedule => "update the backup schedule",
            Self::Upgrade(stage) => stage.headline(),
        }
    }

    /// Plans what the hosts lack.
    ///
    /// # Errors
    /// The phase is refused, or a fact that it needs was not collected.
    pub fn plan(
        &self,
        request: &Planning<NodesRequest>,
        observed: &ApplyFacts,
    ) -> Result<Plan, Refusal> {
        let spec = &request.spec;
        let setup = &observed.setup;
        // An etcd without Kubernetes has some of these phases, but no nodes.
        let nodes = || observed.require_nodes().map(|(_, nodes)| nodes);
        let mut plan = match self {
            Self::Packages => preparation::packages(request, nodes()?, setup)?,
            Self::Preflight => of_steps(join::preflight(request, nodes()?)),
            Self::Prepare => preparation::hosts(spec, setup)?,
            Self::Declare => declare(request),
            Self::RecordRemovals(entries) => of_steps(absent::record(nodes()?, entries)),
            Self::DeleteNodes => of_steps(absent::delete_nodes(nodes()?)),
            Self::Configure => configure(spec, nodes()?, setup)?,
            Self::BypassProxy => of_steps(http_proxy::plan(spec, nodes()?, setup)?),
            Self::KubeProxy => kube_proxy::before_frontend(spec, nodes()?),
            Self::Frontend | Self::OwnApiserver => {
                front_end::install(spec, nodes()?, setup, Vec::new())?
            }
            Self::Clients { postpones_restart } => {
                let mut plan = clients::plan(spec, nodes()?);
                if *postpones_restart {
                    proxy_restart::postpone(&mut plan.steps);
                }
                plan.steps.extend(published::step(spec, nodes()?));
                plan
            }
            Self::Join => of_steps(join::nodes(request, nodes()?)),
            Self::ControlPlane => of_steps(join::control_planes(request, nodes()?)),
            Self::Proxy => front_end::start_proxies(spec, nodes()?, setup)?,
            Self::Addons => of_steps(addons::plan(request, nodes()?)),
            Self::SpreadDns => dns::plan(request, nodes()?, setup)?,
            Self::RestoreApiservers => of_steps(undrain(nodes()?)),
            Self::Drain(name) => of_steps(Vec::from_iter(absent::drain(request, nodes()?, name))),
            Self::Reset(name) => of_steps(wipe::absent_node(observed, name)?),
            Self::Departures(unreached) => wipe::departed_hosts(spec, observed, unreached),
            Self::MemberCertificates => of_steps(certificates::plan(
                spec,
                setup,
                &[Server::Member, Server::Peer],
            )?),
            Self::Components => super::components::plan(request, observed)?,
            Self::Encryption => super::components::encryption::plan(request, observed)?,
            Self::Schedule => backups::plan(request, setup)?,
            Self::Upgrade(stage) => stage.plan(request, observed)?,
        };
        if let Some(broken) = &request.repaired {
            repair::limit(&mut plan, self, broken);
        }
        super::decisions::log(self, request, &plan);
        Ok(Plan {
            headline: self.headline().to_owned(),
            ..plan
        })
    }
}

fn undrain(facts: &ClusterNodes) -> Vec<Step> {
    let mut steps = Vec::new();
    for node in &facts.nodes {
        for server in &node.drained {
            steps.push(SetDrained::step(&node.member.name, *server, false));
        }
    }
    steps
}

pub fn of_steps(steps: Vec<Step>) -> Plan {
    Plan {
        steps,
        ..Plan::default()
    }
}

fn declare(request: &NodesRequest) -> Plan {
    let file = request.declaration.clone().map(Action::WriteFile);
    of_steps(Vec::from_iter(
        file.map(|action| Step::new(Target::Operator, action)),
    ))
}

fn configure(spec: &ClusterSpec, facts: &ClusterNodes, setup: &NodeSetup) -> Result<Plan, Refusal> {
    let newcomers = &facts.newcomers;
    let mut plan = facts.kubeadm.update.clone();
    plan.notes
        .retain(|note| !newcomers.outdated_notes.contains(note));
    let record = newcomers
        .kubeadm_config
        .clone()
        .map(Action::UpdateKubeadmConfig);
    plan.steps
        .extend(record.map(|action| Step::new(Target::Cluster, action)));
    plan.steps.extend(newcomers.elections.iter().cloned());
    plan.steps
        .extend(certificates::plan(spec, setup, &[Server::Apiserver])?);
    Ok(plan)
}
