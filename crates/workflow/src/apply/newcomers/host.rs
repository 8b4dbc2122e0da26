//! Reads a host that joins: what it has of the things that the model's settings name, and what
//! kubeadm would write for it.

use std::collections::BTreeSet;
use std::path::Path;

use etcdha_host::node::Node;
use etcdha_host::{kubeadm, probe, stat};
use etcdha_inventory::nodes::{ClusterNodes, Missing, Model, NewHost, NodeFacts};
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_manifest::kubeadm::{ClusterConfiguration, NewMaster};
use etcdha_model::systemd::Service;
use etcdha_planner::commands::apply::join;
use etcdha_planner::commands::apply::masters::rendered_pods;
use etcdha_planner::commands::apply::newcomers::kubelet::named_paths;

use crate::ObserveError;
use crate::apply::{ApplyRequest, shared_files};
use crate::hosts::kubelet;

/// kubeadm looks for a runtime unless it is given one, and rendering needs none.
pub(crate) const UNUSED_SOCKET: &str = "unix:///run/unused.sock";

pub(super) fn observe<'a>(
    request: &ApplyRequest,
    cluster: &ClusterNodes,
    model: &Model,
    facts: &'a NodeFacts,
) -> Result<NewHost<'a>, ObserveError> {
    let node = request.spec.node(&facts.member);
    let model_node = request.spec.node(&model.member);
    let mut host = NewHost {
        facts,
        addresses: Vec::new(),
        service: Service::default(),
        lacking_paths: BTreeSet::new(),
        rendered: None,
        missing: Ok(Missing::default()),
        moves_flex_volumes: false,
    };
    if !facts.has_joined() {
        host.service = kubelet::service(&node)?;
        for address in facts.member.addresses() {
            if probe::can_listen(&node.host, address)? {
                host.addresses.push(address);
            }
        }
        for path in named_paths(model) {
            let is_on = |node: &Node| stat::exists(node.path(Path::new(&path)));
            if !is_on(&node)? && is_on(&model_node)? {
                host.lacking_paths.insert(path);
            }
        }
    }
    if facts.is_new_master() {
        host.missing = shared_files::missing(&model.files, &model_node, &node)?;
        for path in model.pods.iter().filter_map(ComponentPod::flex_volume_dir) {
            host.moves_flex_volumes = !shared_files::can_have(&node, &path)?;
        }
        // With packages, the host gets its kubeadm only later.
        let has_kubeadm = request.packages.is_none() || facts.has_joined();
        let renderer = if has_kubeadm { &node } else { &model_node };
        host.rendered = Some(render(request, cluster, facts, renderer)?);
    }
    Ok(host)
}

/// Returns the pods that kubeadm on `renderer` would write for a new master.
pub(crate) fn render(
    request: &ApplyRequest,
    cluster: &ClusterNodes,
    facts: &NodeFacts,
    renderer: &Node,
) -> Result<Vec<ComponentPod>, ObserveError> {
    let config = file_for_rendering(request, cluster, &cluster.kubeadm.config, facts);
    let paths = Component::ALL.map(Component::manifest);
    let manifests = kubeadm::render_control_plane(&renderer.host, "kubeadm", &config, &paths);
    let manifests = manifests.map_err(|error| format!("{error}: {}", error.source));
    Ok(rendered_pods(&renderer.name, manifests)?)
}

/// Returns the file from which kubeadm writes the pods of a master, with `config` for the cluster.
pub(crate) fn file_for_rendering(
    request: &ApplyRequest,
    cluster: &ClusterNodes,
    config: &ClusterConfiguration,
    facts: &NodeFacts,
) -> String {
    let planning = request.planning();
    config.for_rendering(&NewMaster {
        cri_socket: Some(UNUSED_SOCKET),
        ..join::new_master(&planning, cluster, facts)
    })
}
