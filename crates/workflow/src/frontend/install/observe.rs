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
use etcdha_manifest::frontend_job;
use etcdha_model::host::TcpProbeResult;
use etcdha_model::{
    ClusterSpec, Drains, Endpoint, Frontend, MemberSpec, NodeName, RealServer, VirtualService,
};
use etcdha_steps::KUBELET_CONF;

use super::InstallRequest;
use super::deployment::Deployment;
use crate::frontend::files::{
    CONFIG_DIR, CONFIG_FILE, FrontendKind, HEALTH, HOSTS, STATE_DIR, all_paths, unit_path,
};
use crate::frontend::local::{
    FrontendError, KernelChange, ServerOverrides, plan_change, plan_removals, probe_servers,
    without_refusing,
};
use crate::hosts::files::{if_readable, kubeconfig_server, operator_node};
use crate::hosts::identity;
use crate::hosts::program::{self, HostProgram};

/// Where kubeadm puts the CA of the apiservers.
const KUBERNETES_CA: &str = "/etc/kubernetes/pki/ca.crt";
/// The unit's name, without its suffix.
pub(super) const UNIT: &str = "etcdha-frontend";
/// Timeout for probing a server.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A node and what is there.
#[derive(Clone, Debug)]
pub struct ObservedNode {
    pub name: NodeName,
    /// Its host; `None` if nothing is mounted at its root directory.
    pub host: Option<Host>,
    /// Files of any kind of front end, `/etc/hosts`, and cloud-init's template of that.
    pub files: BTreeMap<PathBuf, FoundFile>,
    /// The apiservers' CA as this node has it.
    pub ca: Option<String>,
    /// True if it has a client certificate and key for probes.
    pub has_client: bool,
    /// Whether the kernel modules include IPVS; `None` if no modules are installed.
    pub has_ip_vs: Option<bool>,
    /// True if it has a kube-apiserver manifest.
    pub serves: bool,
    /// True if lines of `/etc/hosts` that map the endpoint's name to a master may lose that name.
    pub may_take_name: bool,
    /// True if another node's apiserver accepts its connections. Tried only from the first master,
    /// and only if no apiserver was found on the hosts.
    pub reaches_apiserver: bool,
    /// The server in its kubelet's kubeconfig, if that can be read.
    pub kubelet_server: Option<Endpoint>,
    /// True if its kubelet has joined a cluster.
    pub has_joined: bool,
    /// True if our directory exists but has no files left, which means that a removal was killed.
    pub has_empty_dir: bool,
    /// True if the state directory exists.
    pub has_state: bool,
    /// The state of the unit, if etcdha can control systemd there.
    pub unit: Option<UnitFacts>,
    /// The program of its unit, if it is to have one.
    pub program: Option<(PathBuf, HostProgram)>,
    /// True if its processes can be seen, which is not certain through a mount.
    pub shows_processes: bool,
    /// The kernel state, if the node is this host.
    pub kernel: Option<KernelFacts>,
}

/// The state of the unit on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnitFacts {
    /// True if it is running and enabled.
    pub is_on: bool,
}

/// A file that is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundFile {
    pub bytes: Vec<u8>,
    /// Its permission bits.
    pub mode: u32,
}

/// The state of this host's kernel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KernelFacts {
    /// How many operations are needed to set up the declared front end or, for a removal, to remove
    /// it.
    pub missing: usize,
    /// True if a controller is running.
    pub has_controller: bool,
    /// The services in the kernel that are to be removed.
    pub to_remove: Frontend,
    /// Servers that were drained by hand here.
    pub drains: Drains,
}

/// Inspects the nodes of the cluster file. Unselected nodes are included for their CA, if they pass
/// the host identity check.
///
/// # Errors
/// Files that can't be read.
pub fn observe(request: &InstallRequest) -> Result<Vec<ObservedNode>, FileError> {
    let spec = &request.spec;
    let is_selected = |name: &NodeName| request.nodes.is_empty() || request.nodes.contains(name);
    let hosts = parallel_map(&spec.members, |member| {
        let is_known = is_selected(&member.name) || identity::ensure(spec, [member]).is_ok();
        is_known.then(|| spec.node(member))
    });
    let hosts: Vec<_> = hosts.into_iter().flatten().collect();
    let nodes = parallel_map(&hosts, observe_node).into_iter();
    let nodes = nodes.collect::<Result<Vec<_>, _>>()?;
    let is_any_serving = nodes.iter().any(|node| node.serves);
    let completed = parallel_map(hosts.iter().zip(&nodes), |(host, node)| {
        let kind = Deployment::of(request, node, &nodes).kind;
        let mut node = node.clone();
        if !is_any_serving && hosts.len() < spec.members.len() {
            node.reaches_apiserver = first_master_reaches_another(spec, host)?;
        }
        if !spec.etcd.service.manage {
            node.unit = None;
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

/// Returns the declared front end plus the services in the node's own file: a virtual address that
/// was dropped from the cluster file is still in the kernel.
pub fn with_own_file(declared: &Frontend, node: &ObservedNode) -> Frontend {
    let mut all = declared.clone();
    for (key, service) in own_file(node).into_iter().flat_map(|own| own.services) {
        all.services.entry(key).or_insert(service);
    }
    all
}

/// Returns what the node's own file says, if it has a valid one.
pub(super) fn own_file(node: &ObservedNode) -> Option<Frontend> {
    let found = node.files.get(&Path::new(CONFIG_DIR).join(CONFIG_FILE))?;
    let checked = Frontend::parse(std::str::from_utf8(&found.bytes).ok()?).ok()?;
    Some(checked.frontend)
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
pub fn observe_here() -> Result<ObservedNode, FileError> {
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

fn observe_node(node: &Node) -> Result<ObservedNode, FileError> {
    let host = stat::is_dir(node.host.root())?.then(|| node.host.clone());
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
    Ok(ObservedNode {
        name: node.name.clone(),
        host,
        ca: ca(node, &found)?,
        files: found,
        has_client: has(CONFIG_DIR, "client.crt")? && has(CONFIG_DIR, "client.key")?,
        has_ip_vs: has_ip_vs(&node.path("/lib/modules"))?,
        serves: has(MANIFEST_DIR, "kube-apiserver.yaml")?,
        may_take_name: false,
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

/// With `manage_etc_hosts`, cloud-init writes `/etc/hosts` at each boot from a template, which the
/// comment at the top names.
pub(super) fn cloud_init_template(hosts: &[u8]) -> Option<PathBuf> {
    let text = String::from_utf8_lossy(hosts);
    let mut words = text.split_whitespace().map(Path::new);
    words.find(|it| is_template(it)).map(Path::to_owned)
}

fn is_template(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    path.parent() == Some(Path::new("/etc/cloud/templates"))
        && name.starts_with("hosts.")
        && name.ends_with(".tmpl")
}

/// True for `/etc/hosts` and its template, which both get the endpoint's name.
pub(crate) fn is_hosts_file(path: &Path) -> bool {
    path == Path::new(HOSTS) || is_template(path)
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
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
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

/// Returns the selected nodes.
pub(super) fn selected_nodes<'n>(
    request: &InstallRequest,
    nodes: &'n [ObservedNode],
) -> Vec<(&'n ObservedNode, MemberSpec)> {
    let is_selected =
        |node: &&ObservedNode| request.nodes.is_empty() || request.nodes.contains(&node.name);
    let spec: &ClusterSpec = &request.spec;
    let selected = nodes.iter().filter(is_selected);
    selected
        .filter_map(|node| Some((node, spec.member(&node.name)?.clone())))
        .collect()
}
