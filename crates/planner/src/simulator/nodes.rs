//! The effect of steps on the nodes of Kubernetes, and on the servers that they use.

use etcdha_inventory::Inventory;
use etcdha_inventory::nodes::{AbsentFacts, AbsentHost, Missing, NodeFacts};
use etcdha_model::kubernetes::ListedNode;
use etcdha_model::{ClusterSpec, NodeName};
use etcdha_steps::{
    BootstrapKubelet, KUBELET_CONF, PublishFrontend, SetConfigMapServer, SetDrained, SetServer,
    Step,
};

fn present<'a>(inventory: &'a mut Inventory, on: Option<&NodeName>) -> Option<&'a mut NodeFacts> {
    let mut nodes = inventory.nodes.known_mut()?.nodes.iter_mut();
    nodes.find(|node| Some(&node.member.name) == on)
}

fn absent<'a>(inventory: &'a mut Inventory, on: Option<&NodeName>) -> Option<&'a mut AbsentFacts> {
    let mut nodes = inventory.nodes.known_mut()?.absent.iter_mut();
    nodes.find(|node| Some(&node.member.name) == on)
}

pub(super) fn set_config_map_server(inventory: &mut Inventory, set: &SetConfigMapServer) {
    let maps = inventory
        .nodes
        .known_mut()
        .into_iter()
        .flat_map(|it| &mut it.config_maps);
    for map in maps.filter(|found| found.map.location()[1] == set.name) {
        map.server = set.to.endpoint();
        map.is_restart_due = false;
    }
}

pub(super) fn publish_frontend(inventory: &mut Inventory, step: &PublishFrontend) {
    if let Some(facts) = inventory.nodes.known_mut() {
        facts.published_frontend.clone_from(&step.to);
    }
}

pub(super) fn delete_tokens(inventory: &mut Inventory) {
    if let Some(facts) = inventory.nodes.known_mut() {
        facts.has_tokens = false;
    }
}

pub(super) fn set_saved_labels(inventory: &mut Inventory, node: &str, are_saved: bool) {
    if let Some(facts) = inventory.nodes.known_mut() {
        facts.saved_labels.retain(|name| name != node);
        facts
            .saved_labels
            .extend(are_saved.then(|| node.to_owned()));
    }
}

pub(super) fn delete(inventory: &mut Inventory, name: &str) {
    if let Some(facts) = inventory.nodes.known_mut() {
        let present = facts.nodes.iter_mut().map(|node| &mut node.listed);
        let absent = facts.absent.iter_mut().map(|node| &mut node.listed);
        for listed in present.chain(absent) {
            listed.take_if(|node| node.name == name);
        }
    }
}

pub(super) fn copy_shared_files(inventory: &mut Inventory, on: Option<&NodeName>) {
    if let Some((facts, name)) = inventory.nodes.known_mut().zip(on) {
        facts.newcomers.expect_missing(name, Missing::default());
    }
}

pub(super) fn start_member(inventory: &mut Inventory, on: Option<&NodeName>) {
    for (member, is_set_up) in inventory
        .nodes
        .known_mut()
        .into_iter()
        .flat_map(|it| &mut it.etcd_hosts)
    {
        *is_set_up |= Some(&member.name) == on;
    }
}

pub(super) fn retire_member(inventory: &mut Inventory, on: Option<&NodeName>) {
    if let Some(node) = absent(inventory, on).filter(|node| node.has_joined()) {
        node.host = AbsentHost::Joined { has_etcd: false };
    }
}

pub(super) fn reset(inventory: &mut Inventory, on: Option<&NodeName>) {
    if let Some(node) = absent(inventory, on) {
        node.host = AbsentHost::Bare;
    }
    if let Some((checks, name)) = inventory.node_checks.known_mut().zip(on) {
        checks.without_kubelet.push(name.clone());
    }
}

pub(super) fn set_server(inventory: &mut Inventory, on: Option<&NodeName>, set: &SetServer) {
    let Some(node) = present(inventory, on) else {
        return;
    };
    let files = node.kubeconfigs.iter_mut();
    for (path, server) in files.filter(|(path, _)| set.path.as_os_str() == *path) {
        *server = set.to.endpoint();
        node.is_restart_due &= *path != KUBELET_CONF;
    }
}

pub(super) fn bootstrap_kubelet(
    inventory: &mut Inventory,
    on: Option<&NodeName>,
    bootstrap: &BootstrapKubelet,
) {
    if let Some(node) = present(inventory, on) {
        node.kubeconfigs.retain(|(path, _)| *path != KUBELET_CONF);
        node.kubeconfigs
            .insert(0, (KUBELET_CONF, bootstrap.server.endpoint()));
        node.lacks_certificate = false;
    }
}

pub(super) fn set_drained(inventory: &mut Inventory, on: Option<&NodeName>, drain: &SetDrained) {
    if let Some(node) = present(inventory, on) {
        node.drained.retain(|server| *server != drain.server);
        node.drained
            .extend(drain.is_drained.then_some(drain.server));
    }
}

/// A master joins first as a node, and then gets its control plane.
pub(super) fn join(inventory: &mut Inventory, on: Option<&NodeName>, as_node: bool) {
    let server = inventory
        .declared
        .as_ref()
        .and_then(ClusterSpec::control_plane_endpoint);
    let Some(node) = present(inventory, on) else {
        return;
    };
    if !as_node {
        node.manifests = [true; 3];
        return;
    }
    node.kubeconfigs
        .extend(server.map(|server| (KUBELET_CONF, server)));
    node.listed = Some(ListedNode {
        name: node.member.name.to_string(),
        address: Some(node.member.address),
        is_control_plane: false,
        is_ready: true,
        is_cordoned: false,
    });
}

pub(super) fn mark_master(inventory: &mut Inventory, on: Option<&NodeName>) {
    if let Some(listed) = present(inventory, on).and_then(|node| node.listed.as_mut()) {
        listed.is_control_plane = true;
    }
}

/// Forgets the steps that switch leader election on for a component, once its manifest is written.
pub(super) fn finish_election(inventory: &mut Inventory, write: &Step) {
    if let Some(facts) = inventory.nodes.known_mut() {
        let elections = &mut facts.newcomers.elections;
        if let Some(position) = elections.iter().position(|step| step == write) {
            elections.drain(position..elections.len().min(position + 2));
        }
    }
}
