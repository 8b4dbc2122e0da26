//! Inspects the front end's files and state on the nodes. Changes nothing.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcdha_balancer::dataplane::plan::Operation;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::probe::{self, ConnectResult, ProbeRequest};
use etcdha_host::{Host, HostPath, Hosts, parallel_map, stat, systemd, tcp};
use etcdha_inventory::MANIFEST_DIR;
use etcdha_inventory::node_setup::{FoundFile, FrontEndHost, KernelFacts, UnitFacts};
use etcdha_manifest::frontend_job;
use etcdha_model::host::TcpProbeResult;
use etcdha_model::{
    ClusterSpec, Drains, Frontend, NodeName, RealServer, VirtualService, file_text,
};
use etcdha_planner::commands::frontend::install::{InstallRequest, cloud_init_template, kind_on};
use etcdha_planner::frontend_files::{
    CONFIG_DIR, FrontendKind, HEALTH, HOSTS, STATE_DIR, UNIT, all_paths, config_path, unit_path,
};
use etcdha_steps::KUBELET_CONF;

use crate::Cluster;
use crate::frontend::local::{
    FrontendError, KernelChange, ServerOverrides, plan_change, plan_removals, probe_servers,
    without_refusing,
};
use crate::hosts::files::{if_readable, kubeconfig_server, operator_node};
use crate::hosts::survey::{Reader, Survey};
use crate::hosts::{identity, program};

/// Where kubeadm puts the CA of the apiservers.
const KUBERNETES_CA: &str = "/etc/kubernetes/pki/ca.crt";
/// Timeout for probing a server.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Inspects the nodes of the cluster file. Unselected nodes are included for their CA, if they pass
/// the host identity check.
///
/// # Errors
/// Files that can't be read.
pub fn observe(spec: &Cluster, request: &InstallRequest) -> Result<Vec<FrontEndHost>, FileError> {
    let _observation = Survey::default().with(Reader::Apply).begin(spec);
    let is_selected = |name: &NodeName| request.nodes.is_empty() || request.nodes.contains(name);
    let hosts = parallel_map(&spec.members, |member| {
        let is_known = is_selected(&member.name) || identity::ensure(spec, [member]).is_ok();
        is_known.then(|| spec.node(member))
    });
    let hosts: Vec<_> = hosts.into_iter().flatten().collect();
    let nodes = parallel_map(&hosts, observe_node).into_iter();
    let mut nodes = nodes.collect::<Result<Vec<_>, _>>()?;
    if !spec.etcd.service.manage {
        nodes.iter_mut().for_each(|node| node.unit = None);
    }
    let is_any_serving = nodes.iter().any(|node| node.serves);
    let completed = parallel_map(hosts.iter().zip(&nodes), |(host, node)| {
        let kind = kind_on(request, node, &nodes);
        let mut node = node.clone();
        if !is_any_serving && hosts.len() < spec.members.len() {
            node.reaches_apiserver = first_master_reaches_another(spec, host)?;
        }
        if kind == FrontendKind::Unit && is_selected(&node.name) {
            let unit = node.files.get(&unit_path());
            let installed = unit.and_then(|unit| frontend_job::program_in(&unit.bytes));
            let path = request.binary.clone().or(installed);
            let path = path.map_or_else(|| program::default_path(host), Ok)?;
            let program = program::observe(host, &path)?;
            node.program = Some((path, program));
        }
        Ok(node)
    });
    completed.into_iter().collect()
}

/// Asks the network whether the cluster exists, for hosts whose files can't be read from here.
fn first_master_reaches_another(spec: &ClusterSpec, node: &Node) -> Result<bool, FileError> {
    let mut masters = spec.control_planes();
    if masters.next().is_none_or(|first| first.name != node.name) || !node.host.can_run() {
        return Ok(false);
    }
    let servers = masters.map(|other| SocketAddr::new(other.address, spec.apiserver.port));
    let request = ProbeRequest {
        servers: servers.collect(),
        ..ProbeRequest::default()
    };
    let report = probe::run(&node.host, &request)?;
    Ok(report.servers.contains(&ConnectResult::Open))
}

/// Inspects this host's kernel.
///
/// # Errors
/// If it can't be queried; the refusals of `frontend once`.
pub async fn observe_kernel(
    frontend: &Frontend,
    drains: Drains,
) -> Result<KernelFacts, FrontendError> {
    let reached = probe_servers(frontend, TIMEOUT).await;
    let expected = ServerOverrides::drained(drains);
    let change = plan_change(&without_refusing(frontend, &reached), &expected)?;
    let controller = tcp::probe(&Hosts::default(), HEALTH.ip(), HEALTH.port(), TIMEOUT).await;
    Ok(KernelFacts {
        missing: change.operations.len(),
        has_controller: controller == TcpProbeResult::Open,
        to_remove: Frontend::default(),
        drains: expected.drains,
    })
}

/// Inspects what this host's kernel has of a front end that is to be removed.
///
/// # Errors
/// If it can't be queried.
pub fn observe_kernel_for_removal(
    frontend: &Frontend,
) -> Result<(KernelFacts, Vec<String>), FrontendError> {
    let changes = plan_removals(frontend)?;
    let to_remove = removed_frontend(&changes);
    let operations = changes.iter().flat_map(|change| {
        let plane = change.plane.as_str();
        let describe = move |operation: &_| format!("{plane}: {operation}");
        change.operations.iter().map(describe)
    });
    let operations: Vec<_> = operations.collect();
    let facts = KernelFacts {
        missing: operations.len(),
        has_controller: false,
        to_remove,
        drains: Drains::default(),
    };
    Ok((facts, operations))
}

/// Returns what `changes` remove, as a front end that would set it up again.
fn removed_frontend(changes: &[KernelChange]) -> Frontend {
    let mut frontend = Frontend::default();
    for change in changes {
        for operation in &change.operations {
            let Operation::DeleteService { key } = operation else {
                continue;
            };
            let Some(service) = change.kernel.services.get(key) else {
                continue;
            };
            let servers = service.servers.iter().map(|(address, server)| {
                let server = RealServer {
                    weight: server.weight,
                    forward: server.forward.unwrap_or_default(),
                };
                (*address, server)
            });
            let service = VirtualService {
                key: *key,
                settings: service.settings.unwrap_or_default(),
                servers: servers.collect(),
            };
            frontend.plane = change.plane;
            frontend.serve_remote |= change.kernel.remote.contains(key);
            frontend.services.insert(*key, service);
        }
    }
    frontend
}

/// Inspects only this host.
///
/// # Errors
/// Files that can't be read.
pub fn observe_here() -> Result<FrontEndHost, FileError> {
    observe_node(&operator_node())
}

/// Returns the list of drained servers and its lock file if they are outside the default state
/// directory, which is removed as a whole.
///
/// # Errors
/// It can't be read.
pub fn drains_elsewhere(list: &Path) -> Result<Vec<(PathBuf, FoundFile)>, FileError> {
    let list = std::path::absolute(list).unwrap_or_else(|_| list.to_owned());
    let mut found = Vec::new();
    if list.starts_with(STATE_DIR) {
        return Ok(found);
    }
    for path in [list.clone(), list.with_extension("lock")] {
        if let Some(bytes) = files::read_optional(&path)? {
            let mode = stat::require(&path).map_or(0o600, |it| it.mode);
            found.push((path, FoundFile { bytes, mode }));
        }
    }
    Ok(found)
}

fn observe_node(node: &Node) -> Result<FrontEndHost, FileError> {
    let root = node.host.root();
    let root = stat::is_dir(&root)?.then(|| root.shown());
    let mut found = BTreeMap::new();
    let mut paths = all_paths();
    paths.push(HOSTS.into());
    while let Some(path) = paths.pop() {
        let file = node.path(&path);
        if let Some(bytes) = files::read_optional(&file)? {
            let mode = stat::require(&file)?.mode;
            if path == Path::new(HOSTS) {
                paths.extend(cloud_init_template(&bytes));
            }
            found.insert(path, FoundFile { bytes, mode });
        }
    }
    let has = |directory: &str, name: &str| stat::is_file(node.path(directory).join(name));
    Ok(FrontEndHost {
        name: node.name.clone(),
        root,
        ca: ca(node, &found)?,
        files: found,
        has_client: has(CONFIG_DIR, "client.crt")? && has(CONFIG_DIR, "client.key")?,
        has_ip_vs: has_ip_vs(&node.path("/lib/modules"))?,
        serves: has(MANIFEST_DIR, "kube-apiserver.yaml")?,
        reaches_apiserver: false,
        kubelet_server: if_readable(kubeconfig_server(node, KUBELET_CONF))?
            .flatten()
            .and_then(Result::ok),
        has_joined: stat::is_file(node.path(KUBELET_CONF))?,
        has_empty_dir: files::has_only_leftovers(node.path(CONFIG_DIR))?,
        has_state: stat::is_dir(node.path(STATE_DIR))?,
        unit: unit(&node.host)?,
        program: None,
        shows_processes: node.host.can_run(),
        kernel: None,
    })
}

fn unit(host: &Host) -> Result<Option<UnitFacts>, FileError> {
    if !systemd::is_controllable(host)? {
        return Ok(None);
    }
    let service = format!("{UNIT}.service");
    Ok(Some(UnitFacts {
        is_on: systemd::is_enabled_and_active(host, "multi-user.target", &service)?,
    }))
}

/// Reads kubeadm's CA file or, before a node joins, the copy installed for the front end.
fn ca(node: &Node, found: &BTreeMap<PathBuf, FoundFile>) -> Result<Option<String>, FileError> {
    let text = String::from_utf8_lossy_owned;
    if let Some(bytes) = node.read(Path::new(KUBERNETES_CA))? {
        return Ok(Some(text(bytes)));
    }
    let ours = found.get(&Path::new(CONFIG_DIR).join("ca.crt"));
    Ok(ours.map(|found| text(found.bytes.clone())))
}

/// Whether any kernel that is installed has the module, or has it built in.
pub(crate) fn has_ip_vs(modules: &HostPath) -> Result<Option<bool>, FileError> {
    let mut known = None;
    for release in files::list(modules)? {
        for list in ["modules.dep", "modules.builtin"] {
            let Some(bytes) = files::read_optional(modules.join(&release).join(list))? else {
                continue;
            };
            let has = String::from_utf8_lossy(&bytes).contains("/ip_vs.ko");
            known = Some(known.unwrap_or(false) || has);
        }
    }
    Ok(known)
}

/// The virtual addresses in a node's front end file; none if it has no valid one.
pub(crate) fn installed_addresses(node: &Node) -> Result<Vec<SocketAddr>, FileError> {
    let found = installed(&node.host)?.into_iter();
    let keys = found.flat_map(|it| it.services.into_keys());
    Ok(keys.map(|key| SocketAddr::new(key.vip, key.port)).collect())
}

/// A host's front end file, if it has a valid one.
pub(crate) fn installed(host: &Host) -> Result<Option<Frontend>, FileError> {
    let bytes = files::read_optional(host.path(config_path()))?;
    let parsed = bytes.and_then(|bytes| Frontend::parse(&file_text(&bytes)).ok());
    Ok(parsed.map(|it| it.frontend))
}
