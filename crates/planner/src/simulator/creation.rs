//! The effect of steps on the hosts of a cluster that is being created.

use etcdha_inventory::Inventory;
use etcdha_model::NodeName;
use etcdha_steps::{Action, InitPart};

use super::{nodes, services};

pub(super) fn apply(inventory: &mut Inventory, on: &NodeName, action: &Action) {
    let (Some(spec), Some(hosts)) = (&inventory.declared, inventory.bare_hosts.known_mut()) else {
        return;
    };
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
    if let Action::KubeadmInit(init) = action
        && init.part == InitPart::Cluster
    {
        nodes::join(inventory, Some(on), true);
        nodes::join(inventory, Some(on), false);
        nodes::mark_master(inventory, Some(on));
        services::join_node(&mut inventory.node_setup, on);
        services::start_control_plane(&mut inventory.node_setup, on);
    }
}
