//! Reads the running master that new ones are to be like.

use std::collections::BTreeMap;
use std::path::Path;

use etcdha_clients::apiserver::{ApiAccess, ApiError, config_map_entry};
use etcdha_host::node::Node;
use etcdha_host::probe;
use etcdha_inventory::MANIFEST_DIR;
use etcdha_inventory::backup_files::{KUBELET_FLAGS, is_foreign_manifest};
use etcdha_inventory::nodes::{ClusterNodes, Model, NodeFacts, SharedFiles};
use etcdha_manifest::kubeadm::KubeletConfiguration;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_planner::commands::apply::facts::no_apiserver;
use etcdha_planner::commands::apply::masters;

use crate::ObserveError;
use crate::apply::{ApplyRequest, observe, shared_files};
use crate::collect::pods::read_component;
use crate::hosts::components;
use crate::hosts::kubelet;

pub(super) async fn observe(
    request: &ApplyRequest,
    facts: &ClusterNodes,
) -> Result<Model, ObserveError> {
    let access = &observe::access(request, facts)?;
    let spec = &request.spec;
    let master = masters::choose_model(facts)?;
    let unanswered = |error: ApiError| no_apiserver(&[error.to_string()]);
    let mut model = Model {
        member: master.member.clone(),
        node_name: master.node_name().to_owned(),
        nodes: BTreeMap::new(),
        pods: Vec::new(),
        apiservers: Vec::new(),
        kubelet: master.kubelet.clone(),
        kubelet_variables: BTreeMap::new(),
        shared_kubelet: shared_kubelet(facts, access).await.map_err(unanswered)?,
        other_addresses: Vec::new(),
        other_manifests: Vec::new(),
        files: SharedFiles::default(),
        elections: Vec::new(),
    };
    let node = spec.node(&master.member);
    for master in facts.masters().filter(|master| master.has_apiserver()) {
        let (pod, _) = read_component(&spec.node(&master.member), Component::Apiserver)?;
        model.apiservers.push((master.member.name.clone(), pod));
    }
    if !facts.masters().any(NodeFacts::is_joining) {
        return Ok(model);
    }
    for master in facts.masters().filter(|master| master.has_joined()) {
        if master.member.name != model.member.name
            && is_half_joined(master, &spec.node(&master.member))?
        {
            continue;
        }
        let name = master.node_name();
        let object = access.object(&format!("/api/v1/nodes/{name}")).await;
        let object = object.map_err(unanswered)?.unwrap_or_default();
        model.nodes.insert(name.to_owned(), object);
    }
    read_host(&mut model, &node, facts, request.is_continued)?;
    model.files = shared_files::list(spec, &node, &facts.kubeadm.config)?;
    masters::ensure_has_keys(&node.name, &model.files)?;
    for master in facts.masters().filter(|master| master.is_marked()) {
        let node = spec.node(&master.member);
        let [apiserver, controller_manager, scheduler] =
            Component::ALL.map(|component| components::observe(&node, component));
        masters::ensure_same_release(&apiserver?, facts)?;
        model.elections.extend(masters::elections(
            &[controller_manager?, scheduler?],
            facts,
        )?);
    }
    Ok(model)
}

/// Returns true if `kubeadm join --control-plane` has begun on a host and has not ended. It writes the
/// manifests before the kubelet's flags, whereas a former worker has had those flags first.
fn is_half_joined(master: &NodeFacts, node: &Node) -> Result<bool, ObserveError> {
    if master.is_marked() || !master.has_apiserver() {
        return Ok(false);
    }
    let manifest = node.modified(Path::new(&Component::Apiserver.manifest()))?;
    Ok(master.listed.is_none() || manifest <= node.modified(Path::new(KUBELET_FLAGS))?)
}

fn read_host(
    model: &mut Model,
    node: &Node,
    facts: &ClusterNodes,
    is_continued: bool,
) -> Result<(), ObserveError> {
    for component in Component::ALL {
        let found = components::observe(node, component)?;
        if facts.masters().any(NodeFacts::is_new_master) {
            masters::ensure_runs_as_written(&found, is_continued)?;
        }
        model.pods.push(masters::pod_of(&found)?);
    }
    let in_kubelet = model.kubelet.flags.values().flatten();
    let in_kubelet = in_kubelet.filter_map(|value| value.parse().ok());
    let in_pods = model.pods.iter().flat_map(ComponentPod::flag_addresses);
    for address in in_pods.chain(in_kubelet) {
        let is_known = model.member.addresses().any(|own| own == address);
        let is_everywhere = address.is_loopback() || address.is_unspecified();
        if !is_known && !is_everywhere && probe::can_listen(&node.host, address)? {
            model.other_addresses.push(address);
        }
    }
    model.kubelet_variables = kubelet::service(node)?.environment();
    model.other_manifests = node.manifests(Path::new(MANIFEST_DIR))?;
    model.other_manifests.retain(|it| is_foreign_manifest(it));
    Ok(())
}

/// Before 1.24, the ConfigMap's name ends with the minor release.
async fn shared_kubelet(
    facts: &ClusterNodes,
    access: &ApiAccess,
) -> Result<KubeletConfiguration, ApiError> {
    let version = facts.kubeadm.config.version();
    let versioned = version.map(|version| format!("kubelet-config-1.{}", version.minor()));
    for name in ["kubelet-config".to_owned()].into_iter().chain(versioned) {
        if let Some(text) = config_map_entry(access, "kube-system", &name, "kubelet").await? {
            return KubeletConfiguration::parse(&text).map_err(|reason| ApiError::Unreadable {
                request: format!("GET the ConfigMap {name}"),
                reason,
            });
        }
    }
    Ok(KubeletConfiguration::default())
}
