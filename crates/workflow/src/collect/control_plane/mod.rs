//! Reads the control plane's facts from Kubernetes, the hosts and the apiservers. Changes nothing.

mod dependents;
mod probe;
mod returned;
mod trials;

pub(crate) use self::dependents::{daemons_pinned_to, pinned_workloads};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::OnceLock;
use std::thread;
use std::time::Duration;

use etcdha_balancer::controller::fetch_status;
use etcdha_balancer::controller::report::ControllerReport;
use etcdha_clients::apiserver::{
    ApiAccess, ApiError, config_map_entry, list_nodes, with_usual_reads,
};
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::probe::{ConnectResult, ProbeRequest};
use etcdha_host::processes::Process;
use etcdha_host::{Hosts, join, parallel_map, stat, tls_probe};
use etcdha_inventory::control_plane::{
    Balancing, Behaviour, Component, ConfigMap, ControlPlaneFacts, ELECTED, KUBELET_CONF, Master,
    NodeFacts, ServingCertificate,
};
use etcdha_inventory::matching::is_node_of;
use etcdha_inventory::trials::Trials;
use etcdha_inventory::{ApiserverRow, Fact, Inventory, MANIFEST_DIR, Part};
use etcdha_model::etcd::MemberView;
use etcdha_model::kubernetes::ListedNode;
use etcdha_model::{ApiserverUrl, ClusterSpec, Endpoint, Host, MemberSpec, NodeName};
use etcdha_pki::inspect::{CertificateFacts, covers};
use etcdha_planner::commands::apply::facts::named_server;
use etcdha_planner::frontend_files::{HEALTH, config_path};
use futures_util::TryFutureExt;
use futures_util::future::{OptionFuture, join_all, try_join_all};
use jiff::Timestamp;

use super::Collector;
use crate::Cluster;
use crate::apiserver::api::Api;
use crate::frontend::install::installed_addresses;
use crate::frontend::proxy::stopped_units;
use crate::hosts::files::kubeconfig_server;
use crate::hosts::shared_address::is_only_holder;
use crate::hosts::{identity, kubelet};

const KUBECONFIGS: [&str; 4] = [
    KUBELET_CONF,
    "admin.conf",
    "controller-manager.conf",
    "scheduler.conf",
];

/// What Kubernetes has: its Nodes, and the entries of the ConfigMaps that exist.
#[derive(Default)]
struct Objects {
    /// The apiserver that has answered.
    access: Option<ApiAccess>,
    nodes: Vec<ListedNode>,
    config_maps: Vec<(ConfigMap, String)>,
}

impl Collector<'_> {
    pub(super) fn control_plane(&self, inventory: &Inventory) -> Fact<ControlPlaneFacts> {
        // Without etcd, every probe would wait for its timeout.
        let Some(view) = inventory.etcd.known() else {
            return Fact::NotCollected;
        };
        self.when(Part::ControlPlane, |spec| {
            let facts = observe(self, spec, &view.members, inventory.apiserver_rows());
            facts.map_or(Fact::Absent, Fact::Known)
        })
    }
}

/// Observes the control plane, whose `apiservers` have been queried already. Returns `None` if none
/// of them is known to exist.
fn observe(
    collector: &Collector<'_>,
    spec: &Cluster,
    members: &[MemberView],
    apiservers: &[ApiserverRow],
) -> Option<ControlPlaneFacts> {
    let (kubeconfig, timeout) = (collector.sources.kubeconfig, collector.sources.timeout);
    let tries_all_nodes = collector.wants(Part::Health);
    let mut facts = ControlPlaneFacts::default();
    let refusal = OnceLock::new();
    let objects = collector.wait(read_objects(
        spec, apiservers, kubeconfig, timeout, &refusal,
    ));
    let objects = objects.unwrap_or_else(|why| {
        facts.unchecked.push(format!("Nodes and ConfigMaps: {why}"));
        facts.refusal = refusal.into_inner();
        Objects::default()
    });
    // The file may be ahead of the cluster. If a host can't be read, its Node tells what it is.
    let has_apiserver = |(member, row): &(&MemberSpec, &ApiserverRow)| {
        let mut nodes = objects.nodes.iter();
        row.on_disk.is_some() || nodes.any(|node| node.is_control_plane && is_node_of(member, node))
    };
    let masters = spec.control_planes().zip(apiservers);
    let masters: Vec<_> = masters.filter(has_apiserver).collect();
    if masters.is_empty() {
        return None;
    }
    add_objects(spec, &objects, &mut facts);
    if objects.access.is_some() {
        add_registrations(spec, &masters, &objects.nodes, &mut facts);
    }
    facts.masters = masters
        .iter()
        .map(|(member, row)| master(spec, member, row, apiservers))
        .collect();
    add_stopped_proxies(spec, &mut facts);
    // With one master it is known that it must not die, and no worker needs a login for that.
    let has_several = masters.len() > 1;
    let is_probed = has_several || (tries_all_nodes && objects.access.is_some());
    let nodes = if is_probed {
        log_in(spec, &mut facts)
    } else {
        Vec::new()
    };
    let (registered, probed) = (
        facts.registered.clone().unwrap_or_default(),
        facts.masters.clone(),
    );
    let probe = || {
        let joined = Vec::from_iter(nodes.iter().filter(|it| registered.contains(&it.name)));
        let on_trial = tries_all_nodes.then_some(&joined[..]);
        let access = objects.access.as_ref().filter(|_| is_probed)?;
        let probing = probes(spec, access, &objects, &probed, &nodes, on_trial);
        Some(collector.wait(with_usual_reads(Box::pin(probing))))
    };
    // All make calls that block, so they can't share a thread.
    thread::scope(|scope| {
        let probed = scope.spawn(probe);
        let served = scope.spawn(|| {
            let certificates = served_certificates(spec, &masters, timeout);
            let returned = returned::returned_masters(spec, &objects.nodes, members, timeout);
            collector.wait(async { tokio::join!(certificates, returned) })
        });
        if has_several {
            collector.wait(add_nodes(&nodes, timeout, &mut facts));
            facts.only_holder = only_holder(spec, &nodes, &facts);
        }
        let (certificates, returned) = join(served);
        facts.returned_masters = returned;
        add_certificates(spec, certificates, collector.now, &mut facts);
        if let Some((behaviour, trials)) = join(probed) {
            (facts.behaviour, facts.trials) = (Some(behaviour), trials);
        }
    });
    Some(facts)
}

async fn served_certificates(
    spec: &Cluster,
    masters: &[(&MemberSpec, &ApiserverRow)],
    timeout: Duration,
) -> Vec<Option<CertificateFacts>> {
    let certificates = masters.iter().map(async |(member, row)| {
        // A host that is down has cost one timeout already.
        if row.ready.is_err() && spec.host(member).login_error().is_some() {
            return None;
        }
        serving_certificate(spec, member, spec.apiserver.port, timeout).await
    });
    join_all(certificates).await
}

fn add_certificates(
    spec: &Cluster,
    certificates: Vec<Option<CertificateFacts>>,
    now: Timestamp,
    facts: &mut ControlPlaneFacts,
) {
    let declared = spec.control_plane_endpoint();
    let endpoints = facts.endpoints().chain(&declared);
    let used: BTreeSet<_> = endpoints.map(|endpoint| endpoint.host.clone()).collect();
    for (master, certificate) in facts.masters.iter_mut().zip(certificates) {
        master.certificate = certificate.map(|certificate| {
            let lacking = used.iter().filter(|host| !covers(&certificate, host));
            ServingCertificate {
                days_left: certificate.days_left(now),
                lacks: lacking.cloned().collect(),
            }
        });
    }
}

/// Probes the apiservers, and makes the trials if their nodes are given.
async fn probes(
    spec: &Cluster,
    access: &ApiAccess,
    objects: &Objects,
    masters: &[Master],
    nodes: &[Node],
    on_trial: Option<&[&Node]>,
) -> (Behaviour, Option<Trials>) {
    let listed = &objects.nodes;
    let behaviour = async {
        match masters {
            [only] => probe::of_single_master(spec, access, only, listed, nodes).await,
            _ => probe::behaviour(spec, access, masters, listed, nodes).await,
        }
    };
    let (maps, members) = (
        &objects.config_maps,
        probe::with_members(spec, listed).members,
    );
    let trials = on_trial.map(|joined| trials::make(access, masters, maps, joined, &members));
    tokio::join!(behaviour, OptionFuture::from(trials))
}

/// Compares the cluster file with the Nodes.
fn add_registrations(
    spec: &Cluster,
    masters: &[(&MemberSpec, &ApiserverRow)],
    nodes: &[ListedNode],
    facts: &mut ControlPlaneFacts,
) {
    facts.workers_without_node = workers_without_node(spec, nodes);
    let has_node = |member: &&MemberSpec| nodes.iter().any(|node| is_node_of(member, node));
    let registered = spec.members.iter().filter(has_node);
    let is_unlabelled = |member: &&MemberSpec| {
        nodes
            .iter()
            .any(|node| !node.is_control_plane && is_node_of(member, node))
    };
    let unlabelled = masters
        .iter()
        .map(|(member, _)| *member)
        .filter(is_unlabelled);
    facts.unlabelled_masters = unlabelled.map(|member| member.name.clone()).collect();
    let is_cordoned = |member: &&MemberSpec| {
        nodes
            .iter()
            .any(|node| node.is_cordoned && is_node_of(member, node))
    };
    let cordoned = spec.members.iter().filter(is_cordoned);
    facts.cordoned = cordoned.map(|member| member.name.clone()).collect();
    facts.registered = Some(registered.map(|member| member.name.clone()).collect());
}

/// A master that can't be asked may be the one that would take the address over.
fn only_holder(
    spec: &Cluster,
    nodes: &[Node],
    facts: &ControlPlaneFacts,
) -> Option<(NodeName, IpAddr)> {
    let endpoint = spec
        .control_plane_endpoint()
        .filter(|_| spec.frontend.vip.is_none())?;
    let address = match &endpoint.host {
        Host::Ip(address) => *address,
        Host::Dns(name) => match facts.nodes.first()?.addresses.get(name)?[..] {
            [address] => address,
            _ => return None,
        },
    };
    let ask = |master: &Master| {
        nodes
            .iter()
            .find(|node| node.name == master.name && node.host.can_run())
            .cloned()
    };
    let masters: Vec<_> = facts.masters.iter().map(ask).collect::<Option<_>>()?;
    let is_own = facts
        .masters
        .iter()
        .any(|master| master.addresses.contains(&address));
    let mut candidates = masters.iter().filter(|_| !is_own);
    let holder = candidates.find(|it| is_only_holder(it, &masters, address).unwrap_or(false))?;
    Some((holder.name.clone(), address))
}

/// Describes a master, still without its certificate.
fn master(
    spec: &ClusterSpec,
    member: &MemberSpec,
    row: &ApiserverRow,
    rows: &[ApiserverRow],
) -> Master {
    let url: Option<ApiserverUrl> = row.url.parse().ok();
    let port = url.as_ref().map_or(spec.apiserver.port, |url| url.0.port);
    // An advertised address may be on a second network. If masters share it, it is not this one's.
    let is_shared = rows.iter().filter(|other| other.url == row.url).count() > 1;
    let advertised = match url.map(|url| url.0.host) {
        Some(Host::Ip(address)) if !is_shared => Some(address),
        _ => None,
    };
    let servers = row.running.as_ref().or(row.on_disk.as_ref());
    Master {
        name: member.name.clone(),
        server: SocketAddr::new(advertised.unwrap_or(member.address), port),
        addresses: member.addresses().chain(advertised).collect(),
        is_ready: row.ready.is_ok(),
        etcd_servers: servers.map(|servers| servers.label.split(' ').map(str::to_owned).collect()),
        certificate: None,
    }
}

/// `refusal` gets the error with which an apiserver has refused the credentials.
async fn read_objects(
    spec: &Cluster,
    apiservers: &[ApiserverRow],
    kubeconfig: Option<&Path>,
    timeout: Duration,
    refusal: &OnceLock<String>,
) -> Result<Objects, String> {
    let ready = apiservers.iter().find(|row| row.ready.is_ok());
    let ready = ready.ok_or("no apiserver is ready")?;
    let api = Api::find(spec, kubeconfig, timeout)?;
    let mut api =
        api.ok_or("no control plane node has an admin.conf; name one with --kubeconfig")?;
    api.prefer(&ready.url);
    let note_refusal = |error: &ApiError| {
        if matches!(error.status(), Some(401 | 403)) {
            refusal.get_or_init(|| error.to_string());
        }
    };
    api.query(|access| query_objects(access).inspect_err(note_refusal))
        .await
}

async fn query_objects(access: ApiAccess) -> Result<Objects, ApiError> {
    let entries = ConfigMap::ALL.map(async |map| {
        let [namespace, name, key] = map.location();
        let entry = config_map_entry(&access, namespace, name, key).await?;
        Ok::<_, ApiError>(entry.map(|text| (map, text)))
    });
    let (entries, nodes) = tokio::try_join!(try_join_all(entries), list_nodes(&access))?;
    Ok(Objects {
        access: Some(access),
        nodes,
        config_maps: entries.into_iter().flatten().collect(),
    })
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
    for node in &objects.nodes {
        if let Some(release) = node.release.clone() {
            facts
                .kubelet_releases
                .entry(release)
                .or_default()
                .push(node.name.clone());
        }
        match spec.members.iter().find(|member| is_node_of(member, node)) {
            None => facts.undeclared_nodes.push(node.clone()),
            Some(member) if member.is_worker() && !node.is_ready => {
                facts.unready_workers.push(member.name.clone());
            }
            Some(_) => {}
        }
    }
}

/// A worker that has not joined yet is left out, because the cluster file may be ahead of the cluster.
fn workers_without_node(spec: &Cluster, nodes: &[ListedNode]) -> Vec<NodeName> {
    let is_unlisted = |worker: &&MemberSpec| !nodes.iter().any(|node| is_node_of(worker, node));
    let if_registration_is_lost = |worker: &MemberSpec| {
        identity::ensure(spec, [worker]).ok()?;
        let host = spec.node(worker);
        let has_joined = stat::exists(host.path(etcdha_steps::KUBELET_CONF)).ok()?;
        let name = kubelet::certified_name(&host)?;
        (has_joined && nodes.iter().all(|node| node.name != name)).then(|| worker.name.clone())
    };
    let found = parallel_map(spec.workers().filter(is_unlisted), if_registration_is_lost);
    found.into_iter().flatten().collect()
}

/// Returns the masters and workers whose hosts can be used, and records the others.
fn log_in(spec: &Cluster, facts: &mut ControlPlaneFacts) -> Vec<Node> {
    let members = spec.control_planes().chain(spec.workers());
    let tried = parallel_map(members, |member| {
        identity::ensure(spec, [member]).map(|()| spec.node(member))
    });
    let mut nodes = Vec::new();
    for node in tried {
        match node {
            Ok(node) => nodes.push(node),
            Err(refusal) => add_unchecked(facts, &refusal.what),
        }
    }
    nodes
}

/// Asks the hosts of the proxies for clients outside the cluster. A host that can't be used is
/// reported by the other checks.
fn add_stopped_proxies(spec: &Cluster, facts: &mut ControlPlaneFacts) {
    if spec.frontend.proxy.program.is_none() {
        return;
    }
    let asked = parallel_map(spec.proxy_nodes(), |member| {
        identity::ensure(spec, [member]).ok()?;
        Some((&member.name, stopped_units(&spec.node(member))))
    });
    for (name, stopped) in asked.into_iter().flatten() {
        match stopped {
            Ok(units) if units.is_empty() => {}
            Ok(units) => facts.stopped_proxies.push((name.clone(), units)),
            Err(error) => add_unchecked(facts, &format!("the proxies of {name}: {error}")),
        }
    }
}

fn add_unchecked(facts: &mut ControlPlaneFacts, why: &str) {
    facts
        .unchecked
        .extend(why.lines().next().map(str::to_owned));
}

async fn add_nodes(nodes: &[Node], timeout: Duration, facts: &mut ControlPlaneFacts) {
    let shared: Vec<_> = facts.endpoints().cloned().collect();
    // These calls block, so no request with a timeout may be under way meanwhile.
    let read = parallel_map(nodes, |node| {
        let lost = |error: FileError| format!("{}: {error}: {}", node.name, error.source);
        let found = read_node(node, &shared, &facts.masters).map_err(lost)??;
        let is_master = facts.masters.iter().any(|master| master.name == node.name);
        let components = if is_master {
            find_components(node).map_err(lost)?
        } else {
            Vec::new()
        };
        Ok::<_, String>((node, found, components))
    });
    let asked = read.into_iter().map(async |read| {
        let (node, found, components) = read?;
        let health = components.iter().map(async |(component, process)| {
            let health = probe::component(node, *component, process.as_ref(), timeout);
            (component.name.to_owned(), health.await)
        });
        let (found, health) = tokio::join!(with_controller(node, found, timeout), join_all(health));
        let (mut found, drained) = found?;
        found.components = health.into_iter().collect();
        Ok::<_, String>((found, drained))
    });
    for node in join_all(asked).await {
        match node {
            Ok((node, drained)) => {
                let drained = drained.into_iter().map(|it| (it, node.name.clone()));
                facts.drained.extend(drained);
                facts.nodes.push(node);
            }
            Err(why) => add_unchecked(facts, &why),
        }
    }
}

/// Makes the reads that the facts about a node need.
pub(super) fn read_ahead(spec: &Cluster, node: &Node) {
    let _ = (read_node(node, &[], &[]), installed_addresses(node));
    let _ = find_components(node);
    if spec.frontend.proxy.program.is_some() {
        let _ = stopped_units(node);
    }
}

/// The components that have a manifest or a process on a master, each with that process.
fn find_components(node: &Node) -> Result<Vec<(Component, Option<Process>)>, FileError> {
    let mut found = Vec::new();
    for component in ELECTED {
        let mut process = None;
        // Below a mounted root, the processes may be another host's.
        if node.host.can_run() {
            process = node.processes(component.name)?.pop();
        }
        let manifest = node
            .path(MANIFEST_DIR)
            .join(format!("{}.yaml", component.name));
        if process.is_some() || stat::is_file(manifest)? {
            found.push((component, process));
        }
    }
    Ok(found)
}

/// Reads a node's files, resolves the servers in them and in `shared`, and connects from there to
/// each ready apiserver. The inner error is a file that can't be understood.
fn read_node(
    node: &Node,
    shared: &[Endpoint],
    masters: &[Master],
) -> Result<Result<NodeFacts, String>, FileError> {
    let mut kubeconfigs = Vec::new();
    for file in KUBECONFIGS {
        match kubeconfig_server(node, &format!("/etc/kubernetes/{file}"))? {
            Some(Ok(server)) => kubeconfigs.push((file.to_owned(), server)),
            Some(Err(why)) => return Ok(Err(format!("{}: {file}: {why}", node.name))),
            None => {}
        }
    }
    let mut addresses = BTreeMap::new();
    let mut unreached = None;
    if node.host.can_run() {
        let servers = kubeconfigs.iter().map(|(_, server)| server).chain(shared);
        let named = servers.filter(|server| matches!(server.host, Host::Dns(_)));
        let names: BTreeSet<_> = named.map(|server| server.host.bare()).collect();
        let ready = || masters.iter().filter(|master| master.is_ready);
        let request = ProbeRequest {
            names: names.into_iter().collect(),
            servers: ready().map(|master| master.server).collect(),
            ..ProbeRequest::default()
        };
        let report = etcdha_host::probe::run(&node.host, &request)?;
        addresses = request.names.into_iter().zip(report.names).collect();
        let failures = ready()
            .zip(report.servers)
            .filter_map(|(master, result)| match result {
                ConnectResult::Open => None,
                ConnectResult::Refused => {
                    Some((master.name.clone(), "connection refused".to_owned()))
                }
                ConnectResult::Silent(why) => Some((master.name.clone(), why)),
            });
        unreached = Some(failures.collect());
    }
    let services = installed_addresses(node)?.into_iter();
    let services = services.map(|address| (address, Balancing::Unknown));
    Ok(Ok(NodeFacts {
        name: node.name.clone(),
        kubeconfigs,
        addresses,
        frontend: services.collect(),
        components: BTreeMap::new(),
        unreached,
    }))
}

/// Adds what the front end's controller reports, and returns the servers that were drained by hand.
async fn with_controller(
    node: &Node,
    mut facts: NodeFacts,
    timeout: Duration,
) -> Result<(NodeFacts, Vec<String>), String> {
    let hosts = Hosts::as_seen_from(&node.host).filter(|_| !facts.frontend.is_empty());
    let Some(hosts) = hosts else {
        return Ok((facts, Vec::new()));
    };
    let report = fetch_status(&hosts, HEALTH, timeout).await;
    if report.is_none() {
        // A lost connection says nothing about the controller.
        node.host.forget_answers();
        let is_connected = stat::is_file(node.path(config_path()));
        is_connected.map_err(|error| format!("{}: {error}: {}", node.name, error.source))?;
    }
    for (address, state) in &mut facts.frontend {
        *state = balancing(report.as_ref(), *address);
    }
    let services = report.into_iter().flat_map(|it| it.services);
    let drained = services.flat_map(|it| it.servers).filter(|it| it.by_hand);
    Ok((facts, drained.map(|it| it.address).collect()))
}

fn balancing(report: Option<&ControllerReport>, address: SocketAddr) -> Balancing {
    let Some(report) = report else {
        return Balancing::Broken(format!("its controller does not answer at {HEALTH}"));
    };
    let mut services = report.services.iter();
    let Some(service) = services.find(|service| service.address.parse() == Ok(address)) else {
        return Balancing::Broken(format!("its controller does not know {address}"));
    };
    if let Some(why) = report.kernel_error.as_ref().or(service.blocked.as_ref()) {
        return Balancing::Broken(why.clone());
    }
    if let Some(why) = &report.config.error {
        return Balancing::Broken(format!("its controller can't load its file: {why}"));
    }
    let ready = service
        .servers
        .iter()
        .filter(|server| server.health == "ready");
    let ready = ready.filter_map(|server| server.address.parse::<SocketAddr>().ok());
    Balancing::Over(ready.map(|address| address.ip()).collect())
}

async fn serving_certificate(
    spec: &Cluster,
    member: &MemberSpec,
    port: u16,
    timeout: Duration,
) -> Option<CertificateFacts> {
    let host = Host::Ip(member.address);
    let found = tls_probe::probe(&spec.hosts, &host, port, timeout).await;
    CertificateFacts::from_der(found.ok()?.chain.first()?).ok()
}
