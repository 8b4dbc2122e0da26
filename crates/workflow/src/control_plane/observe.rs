//! Reads the control plane's facts from Kubernetes, the hosts and the apiservers. Changes nothing.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use etcdha_balancer::controller::fetch_status;
use etcdha_balancer::controller::report::ControllerReport;
use etcdha_clients::apiserver::{ApiAccess, ApiError, ListedNode, config_map_entry, list_nodes};
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::probe::{self, ProbeRequest};
use etcdha_host::{Hosts, parallel_map, stat, tls_probe};
use etcdha_manifest::kubeadm::{ClusterConfiguration, server_of};
use etcdha_model::{ClusterSpec, Endpoint, Host, MemberSpec};
use etcdha_pki::inspect::{CertificateFacts, covers};
use futures_util::future::join_all;
use jiff::Timestamp;

use super::facts::{
    Balancing, ConfigMap, ControlPlaneFacts, ELECTED, KUBELET_CONF, Master, NodeFacts,
    ServingCertificate,
};
use super::is_node_of;
use crate::apiserver::api::Api;
use crate::apiserver::status::ApiserverRow;
use crate::frontend::files::{HEALTH, config_path, installed_addresses};
use crate::node::files::{MANIFEST_DIR, kubeconfig_server};
use crate::{Cluster, node};

const KUBECONFIGS: [&str; 4] = [
    KUBELET_CONF,
    "admin.conf",
    "controller-manager.conf",
    "scheduler.conf",
];

/// What Kubernetes has: its Nodes, and the entries of the ConfigMaps that exist.
#[derive(Default)]
struct Objects {
    nodes: Vec<ListedNode>,
    config_maps: Vec<(ConfigMap, String)>,
}

/// Observes the control plane, whose `apiservers` have been queried already. Returns `None` if none
/// of them is known to exist.
pub async fn observe(
    spec: &Cluster,
    apiservers: &[ApiserverRow],
    kubeconfig: Option<&Path>,
    timeout: Duration,
    now: Timestamp,
) -> Option<ControlPlaneFacts> {
    let mut facts = ControlPlaneFacts::default();
    let objects = read_objects(spec, apiservers, kubeconfig, timeout).await;
    let objects = objects.unwrap_or_else(|why| {
        facts.unchecked.push(format!("Nodes and ConfigMaps: {why}"));
        Objects::default()
    });
    // The file may be ahead of the cluster. If a host can't be read, its Node tells what it is.
    let has_apiserver = |(member, row): &(&MemberSpec, &ApiserverRow)| {
        let mut nodes = objects.nodes.iter();
        row.on_disk.is_some() || nodes.any(|it| it.is_control_plane && is_node_of(member, it))
    };
    let masters = spec.control_planes().zip(apiservers);
    let masters: Vec<_> = masters.filter(has_apiserver).collect();
    if masters.is_empty() {
        return None;
    }
    add_objects(spec, &objects, &mut facts);
    // With one master the answer is known, and no worker needs a login for it.
    if masters.len() > 1 {
        add_nodes(spec, timeout, &mut facts).await;
    }
    let declared = spec.control_plane_endpoint();
    let endpoints = facts.endpoints().chain(&declared);
    let used: BTreeSet<_> = endpoints.map(|it| it.host.clone()).collect();
    let masters = masters.into_iter().map(async |(member, row)| {
        let servers = row.running.as_ref().or(row.on_disk.as_ref());
        // A host that is down has cost one timeout already.
        let is_down = row.ready.is_err() && spec.host(member).login_error().is_some();
        let certificate = if is_down {
            None
        } else {
            serving_certificate(spec, member, timeout).await
        };
        Master {
            name: member.name.clone(),
            is_ready: row.ready.is_ok(),
            etcd_servers: servers.map(|it| it.label.split(' ').map(str::to_owned).collect()),
            certificate: certificate.map(|it| ServingCertificate {
                days_left: it.days_left(now),
                lacks: used
                    .iter()
                    .filter(|host| !covers(&it, host))
                    .cloned()
                    .collect(),
            }),
        }
    });
    facts.masters = join_all(masters).await;
    Some(facts)
}

async fn read_objects(
    spec: &Cluster,
    apiservers: &[ApiserverRow],
    kubeconfig: Option<&Path>,
    timeout: Duration,
) -> Result<Objects, String> {
    let ready = apiservers.iter().find(|row| row.ready.is_ok());
    let ready = ready.ok_or("no apiserver is ready")?;
    let api = Api::find(spec, kubeconfig, timeout)?;
    let mut api =
        api.ok_or("no control plane node has an admin.conf; name one with --kubeconfig")?;
    api.prefer(&ready.url);
    api.query(query_objects).await
}

async fn query_objects(access: ApiAccess) -> Result<Objects, ApiError> {
    let mut config_maps = Vec::new();
    for map in ConfigMap::ALL {
        let [namespace, name, key] = map.location();
        let entry = config_map_entry(&access, namespace, name, key).await?;
        config_maps.extend(entry.map(|text| (map, text)));
    }
    let nodes = list_nodes(&access).await?;
    Ok(Objects { nodes, config_maps })
}

fn add_objects(spec: &ClusterSpec, objects: &Objects, facts: &mut ControlPlaneFacts) {
    for (map, text) in &objects.config_maps {
        match named_server(spec, *map, text) {
            Ok(server) => facts.config_maps.push((*map, server)),
            Err(why) => {
                let line = format!("the ConfigMap {}: {why}", map.name());
                facts.unchecked.push(line);
            }
        }
    }
    let mut undeclared = Vec::new();
    for node in &objects.nodes {
        match spec.members.iter().find(|member| is_node_of(member, node)) {
            None => undeclared.push(node.name.as_str()),
            Some(member) if member.is_worker() && !node.is_ready => {
                facts.unready_workers.push(member.name.clone());
            }
            Some(_) => {}
        }
    }
    if !undeclared.is_empty() {
        let names = super::evaluate::some_of(undeclared);
        let line = format!("Nodes that are not in the cluster file: {names}");
        facts.unchecked.push(line);
    }
}

/// The server in a ConfigMap's entry. kubeadm's own may have none.
pub(crate) fn named_server(
    spec: &ClusterSpec,
    map: ConfigMap,
    text: &str,
) -> Result<Option<Endpoint>, String> {
    if map != ConfigMap::KubeadmConfig {
        return server_of(text.as_bytes())
            .map(Some)
            .map_err(|it| it.to_string());
    }
    let (configuration, _) = ClusterConfiguration::parse(text)?;
    let parse = |text: &str| {
        let with_port = |_| format!("{text}:{}", spec.apiserver.port).parse();
        let endpoint: Result<Endpoint, _> = text.parse().or_else(with_port);
        endpoint.map_err(|error| error.to_string())
    };
    configuration.endpoint().map(parse).transpose()
}

async fn add_nodes(spec: &Cluster, timeout: Duration, facts: &mut ControlPlaneFacts) {
    let shared: Vec<_> = facts.endpoints().cloned().collect();
    let members = spec.control_planes().chain(spec.workers());
    let read = parallel_map(members, |member| {
        node::identity::ensure(spec, [member]).map_err(|refusal| refusal.what)?;
        let node = spec.node(member);
        let read = read_node(&node, &shared);
        let read = read.map_err(|error| format!("{}: {error}: {}", node.name, error.source))?;
        read.map(|found| (node, found))
    });
    let nodes = read.into_iter().map(async |read| {
        let (node, found) = read?;
        with_controller(&node, found, timeout).await
    });
    for node in join_all(nodes).await {
        match node {
            Ok(node) => facts.nodes.push(node),
            Err(why) => facts
                .unchecked
                .extend(why.lines().next().map(str::to_owned)),
        }
    }
}

/// Reads a node's files, and resolves the servers in them and in `shared`. The inner error is a
/// file that can't be understood.
fn read_node(node: &Node, shared: &[Endpoint]) -> Result<Result<NodeFacts, String>, FileError> {
    let mut kubeconfigs = Vec::new();
    for file in KUBECONFIGS {
        match kubeconfig_server(node, &format!("/etc/kubernetes/{file}"))? {
            Some(Ok(server)) => kubeconfigs.push((file, server)),
            Some(Err(why)) => return Ok(Err(format!("{}: {file}: {why}", node.name))),
            None => {}
        }
    }
    let mut components = Vec::new();
    for component in ELECTED {
        if stat::is_file(node.path(MANIFEST_DIR).join(format!("{component}.yaml")))? {
            components.push(component);
        }
    }
    let servers = kubeconfigs.iter().map(|(_, server)| server).chain(shared);
    let names = servers.filter(|it| matches!(it.host, Host::Dns(_)) && node.host.can_run());
    let names: BTreeSet<_> = names.map(|it| it.host.bare()).collect();
    let request = ProbeRequest {
        names: names.into_iter().collect(),
        ..ProbeRequest::default()
    };
    let mut resolved = Vec::new();
    if !request.names.is_empty() {
        resolved = probe::run(&node.host, &request)?.names;
    }
    let services = installed_addresses(node)?.into_iter();
    let services = services.map(|address| (address, Balancing::Unknown));
    Ok(Ok(NodeFacts {
        name: node.name.clone(),
        kubeconfigs,
        addresses: request.names.into_iter().zip(resolved).collect(),
        frontend: services.collect(),
        components,
    }))
}

/// Adds what the front end's controller reports.
async fn with_controller(
    node: &Node,
    mut facts: NodeFacts,
    timeout: Duration,
) -> Result<NodeFacts, String> {
    let hosts = Hosts::as_seen_from(&node.host).filter(|_| !facts.frontend.is_empty());
    let Some(hosts) = hosts else {
        return Ok(facts);
    };
    let report = fetch_status(&hosts, HEALTH, timeout).await;
    if report.is_none() {
        // A lost connection says nothing about the controller.
        let is_connected = stat::is_file(node.path(config_path()));
        is_connected.map_err(|error| format!("{}: {error}: {}", node.name, error.source))?;
    }
    for (address, state) in &mut facts.frontend {
        *state = balancing(report.as_ref(), *address);
    }
    Ok(facts)
}

fn balancing(report: Option<&ControllerReport>, address: SocketAddr) -> Balancing {
    let Some(report) = report else {
        return Balancing::Broken(format!("its controller does not answer at {HEALTH}"));
    };
    let mut services = report.services.iter();
    let Some(service) = services.find(|it| it.address.parse() == Ok(address)) else {
        return Balancing::Broken(format!("its controller does not know {address}"));
    };
    if let Some(why) = report.kernel_error.as_ref().or(service.blocked.as_ref()) {
        return Balancing::Broken(why.clone());
    }
    let ready = service.servers.iter().filter(|it| it.health == "ready");
    let ready = ready.filter_map(|it| it.address.parse::<SocketAddr>().ok());
    Balancing::Over(ready.map(|address| address.ip()).collect())
}

async fn serving_certificate(
    spec: &Cluster,
    member: &MemberSpec,
    timeout: Duration,
) -> Option<CertificateFacts> {
    let host = Host::Ip(member.address);
    let found = tls_probe::probe(&spec.hosts, &host, spec.apiserver.port, timeout).await;
    CertificateFacts::from_der(found.ok()?.chain.first()?).ok()
}
