//! The phases of `apply` and `reset` other than the changes of etcd's members. Each plans only what is
//! missing.

use etcdha_inventory::Inventory;
use etcdha_inventory::nodes::ClusterNodes;
use etcdha_model::{MemberId, NodeName, Refusal};
use etcdha_steps::{Plan, SetDrained, Step};

use super::{absent, addons, clients, join, kube_proxy};
use crate::Planning;
use crate::guards::known::require_nodes;
use crate::request::NodesRequest;

/// A phase that is planned from the nodes alone.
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
    /// Points kubeconfigs and ConfigMaps at the endpoint.
    Clients,
    /// Joins hosts as nodes.
    Join,
    /// Starts the control plane on new masters.
    ControlPlane,
    Addons,
    /// Lets the front ends use an apiserver again that a killed run has drained.
    RestoreApiservers,
    /// Evicts the pods of an absent node.
    Drain(NodeName),
}

/// A phase that reads more of the hosts when its turn comes, mostly for another command's planner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostStage {
    /// Brings programs and images to the hosts.
    Packages,
    /// Writes the default endpoint to the cluster file.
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
    /// Installs, updates or removes the schedule of `backup:`.
    Schedule,
}

impl Stage {
    /// # Errors
    /// The nodes were not collected.
    pub fn plan(
        &self,
        request: &Planning<NodesRequest>,
        inventory: &Inventory,
    ) -> Result<Plan, Refusal> {
        let (spec, facts) = require_nodes(inventory)?;
        let (headline, plan) = match self {
            Self::RecordRemovals(entries) => (
                "record which nodes leave",
                of_steps(absent::record(facts, entries)),
            ),
            Self::DeleteNodes => ("delete old Nodes", of_steps(absent::delete_nodes(facts))),
            Self::Preflight => (
                "check the new masters",
                of_steps(join::preflight(request, facts)),
            ),
            Self::KubeProxy => (
                "prepare kube-proxy",
                kube_proxy::before_frontend(spec, facts),
            ),
            Self::Clients => ("let clients use the endpoint", clients::plan(spec, facts)),
            Self::Join => ("join the nodes", of_steps(join::nodes(request, facts))),
            Self::ControlPlane => (
                "start the new control planes",
                of_steps(join::control_planes(request, facts)),
            ),
            Self::Addons => ("apply the add-ons", of_steps(addons::plan(request, facts))),
            Self::RestoreApiservers => ("undrain an apiserver", of_steps(undrain(facts))),
            Self::Drain(name) => {
                let step = absent::drain(request, facts, name);
                ("drain a node", of_steps(step.into_iter().collect()))
            }
        };
        Ok(Plan {
            headline: headline.to_owned(),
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
