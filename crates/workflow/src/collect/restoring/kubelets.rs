//! Finds out for each kubelet whether the snapshot has its Node.

use std::collections::BTreeSet;
use std::time::Duration;

use etcdha_clients::apiserver::list_nodes;
use etcdha_formats::datadir::bolt::Image;
use etcdha_formats::snapshot::node_names;
use etcdha_host::{parallel_map, stat, systemd};
use etcdha_inventory::matching::is_node_of;
use etcdha_inventory::restoring::{InspectedSnapshot, ObservedKubelet, Registration};
use etcdha_model::MemberSpec;
use etcdha_model::kubernetes::ListedNode;
use etcdha_steps::KUBELET_CONF;

use super::ClusterRestoreRequest;
use super::snapshot::snapshot_file;
use crate::apiserver::api::Api;
use crate::hosts::{identity, kubelet, stored_kubernetes};

/// Returns the kubelets of the file's nodes that have joined the cluster, and the names of the other
/// Nodes that the snapshot lacks. It logs in only to those hosts whose names the snapshot lacks.
/// Without an `api_timeout`, the API is not asked.
pub(super) async fn observe(
    request: &ClusterRestoreRequest,
    snapshot: &InspectedSnapshot,
    api_timeout: Option<Duration>,
) -> (Vec<ObservedKubelet>, Vec<String>) {
    let spec = &request.spec;
    let nodes = spec.control_planes().chain(spec.workers());
    let nodes = Vec::from_iter(nodes.filter(|node| !request.is_left_out(&node.name)));
    let Some(names) = (!nodes.is_empty())
        .then(|| names_in(request, snapshot))
        .flatten()
    else {
        return Default::default();
    };
    let kubelets = parallel_map(nodes, |member| observe_one(request, member, &names));
    let mut kubelets = Vec::from_iter(kubelets.into_iter().flatten());
    let listed = present_nodes(request, api_timeout).await;
    for kubelet in &mut kubelets {
        kubelet.has_node_now = listed
            .iter()
            .flatten()
            .any(|node| node.name == kubelet.node);
    }
    // While the API is down, a member's database still has the Nodes.
    let present = listed.or_else(|| Some(stored_kubernetes::read(spec)?.nodes));
    let is_later = |node: &ListedNode| {
        !names.contains(&node.name)
            && kubelets.iter().all(|it| it.node != node.name)
            && !spec
                .members
                .iter()
                .chain(&spec.absent)
                .any(|it| is_node_of(it, node))
            && !node
                .name
                .parse()
                .is_ok_and(|name| request.is_left_out(&name))
    };
    let later = present.into_iter().flatten().filter(is_later);
    let later = later.map(|node| node.name).collect();
    (kubelets, later)
}

async fn present_nodes(
    request: &ClusterRestoreRequest,
    timeout: Option<Duration>,
) -> Option<Vec<ListedNode>> {
    let api = Api::find(&request.spec, request.kubeconfig.as_deref(), timeout?).ok()??;
    api.query(async |access| list_nodes(&access).await)
        .await
        .ok()
}

/// Returns `None` for data without Kubernetes. If the Nodes can't be read, every kubelet counts as
/// missing from the snapshot, because a needless restart does no harm.
fn names_in(
    request: &ClusterRestoreRequest,
    snapshot: &InspectedSnapshot,
) -> Option<BTreeSet<String>> {
    let origin = &snapshot.contents.as_ref().ok()?.summary.origin;
    let kube_system = origin.kube_system.as_ref()?;
    let file = snapshot_file(request).ok();
    let names = file.and_then(|file| node_names(&Image::open(file).ok()?, kube_system).ok());
    Some(names.unwrap_or_default())
}

fn observe_one(
    request: &ClusterRestoreRequest,
    member: &MemberSpec,
    names: &BTreeSet<String>,
) -> Option<ObservedKubelet> {
    let mut found = ObservedKubelet {
        name: member.name.clone(),
        node: member.name.to_string(),
        registration: Registration::InSnapshot,
        has_node_now: false,
    };
    if names.contains(&found.node) {
        return Some(found);
    }
    found.registration = Registration::Unknown;
    if identity::ensure(&request.spec, [member]).is_err() {
        return Some(found);
    }
    let host = request.spec.node(member);
    if stat::exists(host.path(KUBELET_CONF)).is_ok_and(|has_joined| !has_joined) {
        return None;
    }
    found.node = kubelet::certified_name(&host).unwrap_or(found.node);
    if names.contains(&found.node) {
        found.registration = Registration::InSnapshot;
    } else if systemd::is_controllable(&host.host).unwrap_or(false)
        && let Ok(processes) = host.processes("kubelet")
    {
        // A cluster inside a container, as with kind, has kubelets too.
        let own = processes.iter().filter(|it| it.container.is_none());
        found.registration = Registration::Missing(own.map(|it| (it.pid, it.started)).collect());
    }
    Some(found)
}
