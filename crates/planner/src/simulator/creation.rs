//! The effect of steps on the hosts of a cluster that is being created.

use etcdha_inventory::Inventory;
use etcdha_inventory::node_setup::NodeSetup;
use etcdha_inventory::nodes::{BareHosts, ClusterNodes};
use etcdha_model::{ClusterSpec, NodeName};
use etcdha_steps::{Action, InitPart, Step};

use super::{CommandFacts, node_of, nodes, services};

impl CommandFacts for BareHosts {
    fn follow(&mut self, step: &Step, inventory: &mut Inventory) {
        if let Some((spec, on)) = inventory.declared.as_ref().zip(node_of(step)) {
            apply(self, spec, &on, &step.action);
        }
    }
}

fn apply(hosts: &mut BareHosts, spec: &ClusterSpec, on: &NodeName, action: &Action) {
    let service = &spec.etcd.service;
    if let Some(host) = hosts
        .external
        .iter_mut()
        .find(|host| host.member.name == *on)
    {
        host.preparations
            .retain(|preparation| preparation != action);
        match action {
            Action::WriteFile(file) if file.path == service.unit => {
                host.unit = Some(file.contents.clone().into_bytes());
            }
            Action::WriteFile(file) if file.path == service.environment_file => {
                host.environment = Some(file.contents.clone().into_bytes());
            }
            Action::SetService(set) if set.runs && host.environment.is_some() => {
                host.has_data = true;
                host.has_member = true;
            }
            _ => {}
        }
    }
}

/// Turns a master into a node that serves, if this step is `kubeadm init`.
pub(crate) fn init_cluster(
    inventory: &Inventory,
    facts: &mut ClusterNodes,
    setup: &mut NodeSetup,
    step: &Step,
) {
    if let Action::KubeadmInit(init) = &step.action
        && matches!(init.part, InitPart::Cluster | InitPart::OtherMaster)
        && let Some(on) = &node_of(step)
    {
        let spec = inventory.declared.as_ref();
        nodes::join(facts, spec, Some(on), true);
        nodes::join(facts, spec, Some(on), false);
        nodes::mark_master(facts, Some(on));
        services::join_node(setup, on);
        services::start_control_plane(setup, on);
    }
}
