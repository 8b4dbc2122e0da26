//! The effect of steps on the nodes of Kubernetes, and on the servers that they use.

use std::net::SocketAddr;

use etcdha_inventory::Inventory;
use etcdha_inventory::nodes::{
    AbsentFacts, AbsentHost, ClusterNodes, Missing, NodeChecks, NodeFacts,
};
use etcdha_model::kubernetes::ListedNode;
use etcdha_model::{ClusterSpec, NodeName};
use etcdha_steps::{
    Action, BootstrapKubelet, JoinPart, KUBELET_CONF, ProxyRestart, PublishFrontend,
    SetConfigMapServer, SetDrained, SetServer, Step, Target, WriteFile,
};

use super::{CommandFacts, kubernetes, node_of, services, upgrade};

impl CommandFacts for ClusterNodes {
    fn follow(&mut self, step: &Step, inventory: &mut Inventory) {
        let node = node_of(step);
        let on = node.as_ref();
        if let Some(name) = on {
            upgrade::on_nodes(self, inventory, name, &step.action);
        }
        match &step.action {
            Action::WriteFile(file) if step.on != Target::Operator => {
                balance(self, on, file);
                finish_election(self, step);
            }
            Action::WaitStarted(_) => start_member(self, on),
            Action::RetireMember(_) => retire_member(self, on),
            Action::SetDrained(drain) => set_drained(self, on, drain),
            Action::UpdateKubeadmConfig(update) => kubernetes::adopt_kubeadm_config(self, update),
            Action::EditKubeProxy(edit) => kubernetes::edit_kube_proxy(self, &edit.edit),
            Action::ApplyAddon(addon) => kubernetes::apply_addon(self, addon),
            Action::RecordRemoval(record) => {
                kubernetes::record_removal(self, record, inventory.collected_at);
            }
            Action::BootstrapKubelet(step) => bootstrap_kubelet(self, on, step),
            Action::SetServer(set) => set_server(self, on, set),
            Action::PublishFrontend(step) => publish_frontend(self, step),
            Action::SetConfigMapServer(set) => set_config_map_server(self, set),
            Action::CopyFromMaster(_) => copy_shared_files(self, on),
            Action::KubeadmJoin(step) => join(
                self,
                inventory.declared.as_ref(),
                on,
                step.part == JoinPart::Node,
            ),
            Action::MarkMaster(_) => mark_master(self, on),
            Action::KubeadmReset(_) => reset(self, on),
            Action::DeleteNode(step) => {
                set_saved_labels(self, &step.name, step.saves_labels);
                delete(self, &step.name);
            }
            Action::RestoreLabels(restore) => set_saved_labels(self, &restore.name, false),
            Action::DeleteTokens(_) => delete_tokens(self),
            _ => {}
        }
    }
}

impl CommandFacts for NodeChecks {
    fn follow(&mut self, step: &Step, _: &mut Inventory) {
        if let Action::KubeadmReset(_) = step.action {
            self.without_kubelet.extend(node_of(step));
        }
    }
}

fn present<'a>(facts: &'a mut ClusterNodes, on: Option<&NodeName>) -> Option<&'a mut NodeFacts> {
    let mut nodes = facts.nodes.iter_mut();
    nodes.find(|node| Some(&node.member.name) == on)
}

fn absent<'a>(facts: &'a mut ClusterNodes, on: Option<&NodeName>) -> Option<&'a mut AbsentFacts> {
    let mut nodes = facts.absent.iter_mut();
    nodes.find(|node| Some(&node.member.name) == on)
}

fn set_config_map_server(facts: &mut ClusterNodes, set: &SetConfigMapServer) {
    let maps = facts.config_maps.iter_mut();
    for map in maps.filter(|found| found.map.location()[1] == set.name) {
        map.server = set.to.endpoint();
        map.is_restart_due = set.restart == ProxyRestart::Later;
    }
}

/// Records the addresses that a node's front end serves.
fn balance(facts: &mut ClusterNodes, on: Option<&NodeName>, file: &WriteFile) {
    if let Some((node, frontend)) = present(facts, on).zip(services::frontend_in(file)) {
        let keys = frontend.services.keys();
        node.frontend = keys.map(|key| SocketAddr::new(key.vip, key.port)).collect();
    }
}

fn publish_frontend(facts: &mut ClusterNodes, step: &PublishFrontend) {
    facts.published_frontend.clone_from(&step.to);
}

fn delete_tokens(facts: &mut ClusterNodes) {
    facts.has_tokens = false;
}

fn set_saved_labels(facts: &mut ClusterNodes, node: &str, are_saved: bool) {
    facts.saved_labels.retain(|name| name != node);
    facts
        .saved_labels
        .extend(are_saved.then(|| node.to_owned()));
}

fn delete(facts: &mut ClusterNodes, name: &str) {
    let present = facts.nodes.iter_mut().map(|node| &mut node.listed);
    let absent = facts.absent.iter_mut().map(|node| &mut node.listed);
    for listed in present.chain(absent) {
        listed.take_if(|node| node.name == name);
    }
}

fn copy_shared_files(facts: &mut ClusterNodes, on: Option<&NodeName>) {
    if let Some(name) = on {
        facts.newcomers.expect_missing(name, Missing::default());
    }
}

fn start_member(facts: &mut ClusterNodes, on: Option<&NodeName>) {
    for (member, is_set_up) in &mut facts.etcd_hosts {
        *is_set_up |= Some(&member.name) == on;
    }
}

fn retire_member(facts: &mut ClusterNodes, on: Option<&NodeName>) {
    if let Some(node) = absent(facts, on).filter(|node| node.has_joined()) {
        node.host = AbsentHost::Joined { has_etcd: false };
    }
}

fn reset(facts: &mut ClusterNodes, on: Option<&NodeName>) {
    if let Some(node) = absent(facts, on) {
        node.host = AbsentHost::Bare;
    }
}

fn set_server(facts: &mut ClusterNodes, on: Option<&NodeName>, set: &SetServer) {
    let Some(node) = present(facts, on) else {
        return;
    };
    let files = node.kubeconfigs.iter_mut();
    for (path, server) in files.filter(|(path, _)| set.path.as_os_str() == *path) {
        *server = set.to.endpoint();
        node.is_restart_due &= *path != KUBELET_CONF;
    }
}

fn bootstrap_kubelet(
    facts: &mut ClusterNodes,
    on: Option<&NodeName>,
    bootstrap: &BootstrapKubelet,
) {
    if let Some(node) = present(facts, on) {
        node.kubeconfigs.retain(|(path, _)| *path != KUBELET_CONF);
        node.kubeconfigs
            .insert(0, (KUBELET_CONF, bootstrap.server.endpoint()));
        node.lacks_certificate = false;
    }
}

fn set_drained(facts: &mut ClusterNodes, on: Option<&NodeName>, drain: &SetDrained) {
    if let Some(node) = present(facts, on) {
        node.drained.retain(|server| *server != drain.server);
        node.drained
            .extend(drain.is_drained.then_some(drain.server));
    }
}

/// A master joins first as a node, and then gets its control plane.
pub(super) fn join(
    facts: &mut ClusterNodes,
    declared: Option<&ClusterSpec>,
    on: Option<&NodeName>,
    as_node: bool,
) {
    let server = declared.and_then(ClusterSpec::control_plane_endpoint);
    let Some(node) = present(facts, on) else {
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
        release: None,
    });
}

pub(super) fn mark_master(facts: &mut ClusterNodes, on: Option<&NodeName>) {
    if let Some(listed) = present(facts, on).and_then(|node| node.listed.as_mut()) {
        listed.is_control_plane = true;
    }
}

/// Forgets the steps that switch leader election on for a component, once its manifest is written.
fn finish_election(facts: &mut ClusterNodes, write: &Step) {
    let elections = &mut facts.newcomers.elections;
    if let Some(position) = elections.iter().position(|step| step == write) {
        elections.drain(position..elections.len().min(position + 2));
    }
}
