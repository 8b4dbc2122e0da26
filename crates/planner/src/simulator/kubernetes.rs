//! The effect of steps on the objects in Kubernetes that `apply` reads.

use etcdha_inventory::Inventory;
use etcdha_inventory::control_plane::ConfigMap;
use etcdha_inventory::node_setup::NodeSetup;
use etcdha_inventory::nodes::ClusterNodes;
use etcdha_manifest::kubeadm::ClusterConfiguration;
use etcdha_manifest::kubeadm::kube_proxy::CONFIG_KEY;
use etcdha_model::kubernetes::{NodeRemoval, Pod};
use etcdha_steps::{
    ApplyAddon, FileExpectation, KubeProxyEdit, Plan, RecordRemoval, SpreadDns, UpdateKubeadmConfig,
};
use jiff::Timestamp;

pub(super) fn update_kubeadm_config(inventory: &mut Inventory, update: &UpdateKubeadmConfig) {
    let view = inventory.kubernetes.known_mut();
    if let Some(config_map) = view.and_then(|view| view.kubeadm.as_mut()) {
        config_map.before.clone_from(&update.after);
        config_map.after.clone_from(&update.after);
    }
}

pub(super) fn adopt_kubeadm_config(nodes: &mut ClusterNodes, update: &UpdateKubeadmConfig) {
    if let Ok((config, _)) = ClusterConfiguration::parse(&update.after) {
        let kubeadm = &mut nodes.kubeadm;
        if let Some(endpoint) = config.endpoint().and_then(|text| text.parse().ok()) {
            kubeadm.endpoint = Some(endpoint);
        }
        kubeadm.leads_to_one_master = false;
        kubeadm.text.clone_from(&update.after);
        kubeadm.update = Plan::default();
        kubeadm.config = config;
    }
    nodes
        .newcomers
        .kubeadm_config
        .take_if(|planned| planned == update);
}

pub(super) fn edit_kube_proxy(nodes: &mut ClusterNodes, edit: &KubeProxyEdit) {
    let objects = &mut nodes.kube_proxy;
    if let Some(config) = edit.config(&objects.config_map) {
        objects.config_map["data"][CONFIG_KEY] = config.into();
    }
    if let Some(serde_json::Value::Object(fields)) = edit.pod(&objects.daemon_set) {
        for (name, value) in fields {
            objects.daemon_set["spec"]["template"]["spec"][name] = value;
        }
    }
    for map in &mut nodes.config_maps {
        map.is_restart_due |= map.map == ConfigMap::KubeProxy;
    }
}

pub(super) fn apply_addon(nodes: &mut ClusterNodes, addon: &ApplyAddon) {
    if let FileExpectation::Sha256 { hash } = &addon.expect {
        nodes.addons[&addon.name] = hash.as_str().into();
    }
}

pub(super) fn record_removal(nodes: &mut ClusterNodes, record: &RecordRemoval, at: Timestamp) {
    let removal = NodeRemoval {
        at,
        member: record.member,
    };
    let mut absent = nodes.absent.iter_mut();
    if let Some(node) = absent.find(|node| node.member.name == record.name) {
        node.removal = Some(removal);
    }
}

/// A node that has joined takes pods as soon as its network plugin runs.
pub(super) fn add_node(setup: &mut NodeSetup, name: &str) {
    if let Some(found) = setup.dns.known_mut() {
        found.suitable.push(name.to_owned());
    }
}

pub(super) fn spread_dns(setup: &mut NodeSetup) {
    let Some(found) = setup.dns.known_mut() else {
        return;
    };
    found
        .dns
        .pods
        .retain(|pod| !pod.labels.contains_key(SpreadDns::RELEASED));
    let serving = found.dns.serving_nodes();
    let free = found
        .suitable
        .iter()
        .filter(|node| !serving.contains(node.as_str()));
    let pod_on = |node: &String| Pod {
        node: Some(node.clone()),
        is_running: true,
        is_ready: true,
        ..Pod::default()
    };
    let new = Vec::from_iter(free.take(2_usize.saturating_sub(serving.len())).map(pod_on));
    found.dns.pods.extend(new);
}
