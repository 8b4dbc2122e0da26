//! Collects the facts for `apply` from Kubernetes and the hosts. Read-only.

use std::path::Path;

use etcdha_clients::apiserver::{
    ApiAccess, ApiError, BootstrapToken, KubeadmConfigMap, config_map_entry, list_nodes,
    marked_nodes, nodes_with_saved_labels,
};
use etcdha_engine::{is_left_empty, load_credentials};
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::{parallel_map, stat};
use etcdha_inventory::CaCopy;
use etcdha_inventory::control_plane::ConfigMap;
use etcdha_inventory::matching::is_node_of;
use etcdha_inventory::nodes::{
    ClusterNodes, ConfigMapFacts, KubeProxyFacts, NODE_CA, NameUse, Newcomers, NodeFacts, is_node,
};
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_manifest::kubeadm::server_of;
use etcdha_model::kubernetes::{ListedNode, config_map_path};
use etcdha_model::{MemberSpec, Role, Topology, file_text};
use etcdha_planner::commands::apply::endpoint::shared_endpoint;
use etcdha_planner::commands::apply::facts::{
    kubeadm, needs_restart_for_proxy, no_apiserver, unreadable_kubeconfig,
};
use etcdha_planner::credentials::ADMIN_CONF;
use etcdha_planner::member_files::{etcd_manifest, supervisor_file};
use etcdha_steps::{
    ApiClient, ApplyAddon, BootstrapKubelet, KUBELET_CONF, KubeProxyEdit, KubeadmJoin,
    PublishFrontend, SetConfigMapServer, SetDrained, SetServer,
};
use zeroize::Zeroizing;

use super::resolve::name_use;
use super::{ApplyRequest, absent};
use crate::answering;
use crate::frontend::install::installed_addresses;
use crate::hosts::files::kubeconfig_server;
use crate::hosts::kubelet;
use crate::{Cluster, ObserveError, Refusal};

/// The scheduler and the controller manager use their own node's apiserver.
const KUBECONFIGS: [&str; 3] = [ADMIN_CONF, "/etc/kubernetes/super-admin.conf", KUBELET_CONF];

const KUBELET_FLAGS: &str = "/var/lib/kubelet/kubeadm-flags.env";

/// Observes the cluster, whose hosts have passed the identity check.
pub(super) async fn observe(request: &ApplyRequest) -> Result<ClusterNodes, ObserveError> {
    let spec = &request.spec;
    let members = answering::reachable(spec);
    let (source, api, access) =
        answering::find_source(spec, &members, request.access.timeout).await?;
    let addons = config_map_path("kube-system", ApplyAddon::RECORD);
    let [namespace, name, key] = PublishFrontend::LOCATION;
    let (
        config,
        listed,
        (config_maps, kube_proxy),
        addons,
        has_tokens,
        saved_labels,
        upgrading,
        published_frontend,
    ) = tokio::try_join!(
        KubeadmConfigMap::read(&access),
        list_nodes(&access),
        config_maps(&access),
        access.object(&addons),
        BootstrapToken::any_exists(&access),
        nodes_with_saved_labels(&access),
        marked_nodes(&access),
        config_map_entry(&access, namespace, name, key),
    )
    .map_err(|error| no_apiserver(&[error.to_string()]))?;
    let mut kubeadm = kubeadm(spec, &api, config.as_ref().map(KubeadmConfigMap::text))?;
    if let Some(live) = &kubeadm.endpoint
        && kubeadm.endpoint != shared_endpoint(spec)
    {
        kubeadm.leads_to_one_master = name_use(spec, live)? != NameUse::Shared;
    }
    let ca = source.read(Path::new(NODE_CA))?;
    let nodes = parallel_map(members.iter().filter(|it| is_node(it)), |member| {
        observe_node(&spec.node(member), member, &listed, ca.as_deref())
    });
    let mut nodes = nodes.into_iter().collect::<Result<Vec<_>, _>>()?;
    for node in &mut nodes {
        node.is_restart_due |= needs_restart_for_proxy(spec, node);
    }
    let mut other_nodes = listed;
    other_nodes.retain(|it| nodes.iter().all(|node| node.listed.as_ref() != Some(it)));
    let absent = parallel_map(&spec.absent, |member| {
        absent::observe(request, member, &other_nodes, ca.as_deref())
    });
    let mut absent = absent.into_iter().collect::<Result<Vec<_>, _>>()?;
    let added = Box::pin(absent::add_removals(&access, &mut absent)).await;
    added.map_err(|error| no_apiserver(&[error.to_string()]))?;
    other_nodes.retain(|it| absent.iter().all(|node| node.listed.as_ref() != Some(it)));
    Ok(ClusterNodes {
        absent,
        source: source.name,
        api,
        kubeadm,
        config_maps,
        kube_proxy,
        newcomers: Newcomers::default(),
        addons: addons.unwrap_or_default()["data"].clone(),
        etcd_hosts: etcd_hosts(spec, &members)?,
        other_nodes,
        has_tokens,
        saved_labels,
        upgrading,
        published_frontend,
        nodes,
    })
}

/// Returns access to the source's apiserver.
pub(super) fn access(request: &ApplyRequest, facts: &ClusterNodes) -> Result<ApiAccess, Refusal> {
    let spec = &request.spec;
    let holder = spec.nodes(spec.member(&facts.source));
    let credentials = load_credentials(&facts.api.credentials, &holder);
    Ok(ApiAccess {
        url: facts.api.url.clone(),
        hosts: spec.hosts.clone(),
        credentials: credentials.map_err(|error| no_apiserver(&[error.to_string()]))?,
        timeout: ApiClient::TIMEOUT.max(request.access.timeout),
    })
}

/// The hosts of etcd among `members`, and whether each was set up. One that was not may have been
/// reinstalled.
pub(super) fn etcd_hosts(
    spec: &Cluster,
    members: &[&MemberSpec],
) -> Result<Vec<(MemberSpec, bool)>, FileError> {
    let members = members.iter().filter(|it| it.roles.contains(&Role::Etcd));
    let hosts = parallel_map(members, |member| {
        let node = spec.node(member);
        let has_data = || stat::exists(node.path(spec.data_dir(&member.name).join("member")));
        // A unit may be the distribution's, in another place, and a master may have lost only etcd's
        // manifest. But a join that has failed leaves the other manifests too.
        let may_lack_file = spec.topology == Topology::External
            || stat::exists(node.path(KubeadmJoin::MANIFESTS[0]))?;
        let is_set_up = stat::exists(node.path(supervisor_file(spec, member)))?
            || (may_lack_file && has_data()?);
        Ok(((*member).clone(), is_set_up))
    });
    hosts.into_iter().collect()
}

async fn config_maps(
    access: &ApiAccess,
) -> Result<(Vec<ConfigMapFacts>, KubeProxyFacts), ApiError> {
    let mut found = Vec::new();
    let mut kube_proxy = KubeProxyFacts::default();
    let read = async |map: ConfigMap| {
        let [namespace, name, key] = map.location();
        let path = config_map_path(namespace, name);
        let object = access.object(&path).await?.unwrap_or_default();
        Ok::<_, ApiError>((map, path, key, object))
    };
    let (cluster_info, of_kube_proxy, mut daemon_set) = tokio::try_join!(
        read(ConfigMap::ClusterInfo),
        read(ConfigMap::KubeProxy),
        access.object(KubeProxyEdit::DAEMON_SET),
    )?;
    for (map, path, key, object) in [cluster_info, of_kube_proxy] {
        let Some(text) = object["data"][key].as_str() else {
            continue;
        };
        let server = server_of(text.as_bytes()).map_err(|error| ApiError::Unreadable {
            request: format!("GET {path}"),
            reason: format!("{key}: {error}"),
        })?;
        let marker = &object["metadata"]["annotations"][SetConfigMapServer::RESTART_DUE];
        found.push(ConfigMapFacts {
            map,
            server,
            is_restart_due: !marker.is_null(),
        });
        if map == ConfigMap::KubeProxy {
            kube_proxy = KubeProxyFacts {
                config_map: object,
                daemon_set: daemon_set.take().unwrap_or_default(),
            };
        }
    }
    Ok((found, kube_proxy))
}

/// Compares a node's Kubernetes CA with the cluster's, unless one of the two is missing.
fn ca_copy(node: &Node, ca: Option<&[u8]>) -> Result<Option<CaCopy>, FileError> {
    let own = node.read(Path::new(NODE_CA))?;
    Ok(own.zip(ca).map(|(own, ca)| CaCopy::of_files(&own, ca)))
}

/// Returns true if a node has a CA, and it is not the cluster's.
pub(super) fn has_other_ca(node: &Node, ca: Option<&[u8]>) -> Result<bool, FileError> {
    Ok(ca_copy(node, ca)? == Some(CaCopy::Foreign))
}

fn lacks_certificate(node: &Node) -> Result<bool, FileError> {
    if stat::has_content(node.path(BootstrapKubelet::CERTIFICATE))? {
        return Ok(false);
    }
    let kubeconfig = Zeroizing::new(node.read(Path::new(KUBELET_CONF))?.unwrap_or_default());
    Ok(Zeroizing::new(file_text(&kubeconfig)).contains(BootstrapKubelet::CERTIFICATE))
}

pub(super) fn observe_node(
    node: &Node,
    member: &MemberSpec,
    listed: &[ListedNode],
    ca: Option<&[u8]>,
) -> Result<NodeFacts, ObserveError> {
    let mut kubeconfigs = Vec::new();
    for path in KUBECONFIGS {
        let server = kubeconfig_server(node, path)?;
        if matches!(server, Some(Err(_))) && is_left_empty(node, path)? {
            continue;
        }
        let server = server
            .transpose()
            .map_err(|why| unreadable_kubeconfig(&node.name, path, &why))?;
        kubeconfigs.extend(server.map(|server| (path, server)));
    }
    let exists = |path: &str| stat::exists(node.path(path));
    let is_written = |path| Ok::<_, FileError>(exists(path)? && !is_left_empty(node, path)?);
    let [apiserver, controller_manager, scheduler] = KubeadmJoin::MANIFESTS.map(is_written);
    let mut releases = [const { None }; 3];
    for (component, release) in Component::ALL.into_iter().zip(&mut releases) {
        let manifest = node.read(Path::new(&component.manifest()))?;
        *release = manifest.and_then(|text| ComponentPod::parse(component, &text).ok()?.release());
    }
    let drained = files::list(node.path(SetDrained::MARKS))?;
    let has_joined = kubeconfigs.iter().any(|(path, _)| *path == KUBELET_CONF);
    let kubelet = has_joined.then(|| kubelet::observe(node)).transpose()?;
    let kubelet = kubelet.unwrap_or_default();
    let named = |name: &str| listed.iter().find(|listed| listed.name == name);
    let own = match &kubelet.node_name {
        Some(name) => named(name),
        None => named(member.name.as_str())
            .or_else(|| listed.iter().find(|listed| is_node_of(member, listed))),
    };
    Ok(NodeFacts {
        member: member.clone(),
        listed: own.cloned(),
        kubeconfigs,
        ca: ca_copy(node, ca)?,
        frontend: installed_addresses(node)?,
        manifests: [apiserver?, controller_manager?, scheduler?],
        releases,
        has_etcd: stat::exists(node.path(etcd_manifest()))?,
        has_kubelet_flags: exists(KUBELET_FLAGS)?,
        lacks_certificate: has_joined && lacks_certificate(node)?,
        is_restart_due: exists(SetServer::RESTART_DUE)?,
        drained: Vec::from_iter(drained.iter().filter_map(|name| name.parse().ok())),
        kubelet,
    })
}
