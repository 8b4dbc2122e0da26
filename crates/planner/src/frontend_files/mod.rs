//! Renders the files of a node's front end, for each kind: what `render frontend` prints and
//! `frontend install` puts on nodes.
//!
//! Invariant: pure. Facts about a node (its CA, its hosts file, whether its kernel has IPVS) are
//! arguments, so the files are the same wherever the node is.

mod hosts;
mod kernel;
mod proxies;

/// The unit's name, without its suffix.
pub const UNIT: &str = "etcdha-frontend";

/// True for `/etc/hosts` and its template, which both get the endpoint's name.
pub fn is_hosts_file(path: &Path) -> bool {
    path == Path::new(HOSTS) || is_template(path)
}

pub fn is_template(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    path.parent() == Some(Path::new("/etc/cloud/templates"))
        && name.starts_with("hosts.")
        && name.ends_with(".tmpl")
}

#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcdha_inventory::MANIFEST_DIR;
use etcdha_manifest::frontend_job::{
    FrontendJob, FrontendJobError, render_static_pod, render_unit,
};
use etcdha_model::{ClusterSpec, FileText, Frontend, MemberSpec, PlaneChoice};
use etcdha_steps::SetDrained;

use crate::member_files::{MANIFEST_MODE, UNIT_MODE};

pub use hosts::{
    HOSTS, hosts, is_first_master, name_conflict, names, port_differs, resolves_to_self,
    without_masters_lines,
};
pub use proxies::ProxyKind;
pub use proxies::{ProxyRequest, proxy_configuration, proxy_files};

/// A node's configuration directory: the front end's file and the TLS files for its probes.
pub const CONFIG_DIR: &str = "/etc/etcdha/frontend";
/// A node's state directory, with the list of drained servers.
pub const STATE_DIR: &str = "/var/lib/etcdha/frontend";
/// Name of the front end's file in its directory.
pub const CONFIG_FILE: &str = "frontend.yaml";
/// The controller's health endpoint.
pub const HEALTH: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 10269);
/// The program in the image.
pub const BINARY_IN_IMAGE: &str = "/etcdha";
/// The image, as `scripts/image` names it. No registry has this name, so it is never pulled.
pub const IMAGE: &str = concat!("localhost/etcdha:", env!("CARGO_PKG_VERSION"));

/// How the front end's controller runs on a node. The kernel balances in every case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FrontendKind {
    /// As a static pod that may change the network and nothing else.
    Pod,
    /// As a privileged static pod, which sets the sysctls itself.
    PrivilegedPod,
    /// As a systemd unit.
    Unit,
}

impl FrontendKind {
    /// All, in the order in which they are offered.
    pub const ALL: [Self; 3] = [Self::Pod, Self::PrivilegedPod, Self::Unit];

    /// The value of `--as`.
    pub fn flag_value(self) -> &'static str {
        match self {
            Self::Pod => "static-pod",
            Self::PrivilegedPod => "privileged-pod",
            Self::Unit => "systemd",
        }
    }

    /// The name in sentences and in stored files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pod => "pod",
            Self::PrivilegedPod => "privileged-pod",
            Self::Unit => "unit",
        }
    }
}

/// A file to install on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFile {
    pub path: PathBuf,
    /// Permission bits.
    pub mode: u32,
    /// The whole text; never a secret.
    pub contents: FileText,
    /// A description for display.
    pub what: String,
}

impl NodeFile {
    pub fn new(
        path: impl Into<PathBuf>,
        mode: u32,
        contents: String,
        what: impl Into<String>,
    ) -> Self {
        Self {
            path: path.into(),
            mode,
            contents: contents.into(),
            what: what.into(),
        }
    }
}

/// A node and the front end to install on it.
#[derive(Clone, Debug)]
pub struct NodeRequest<'a> {
    /// The declared cluster.
    pub spec: &'a ClusterSpec,
    pub member: &'a MemberSpec,
    /// How the controller runs.
    pub kind: FrontendKind,
    /// The image, for pods.
    pub image: &'a str,
    /// The program on the host, for units.
    pub binary: &'a Path,
    /// The CA certificates that verify the apiservers, as PEM.
    pub ca: &'a str,
    /// True if the node has `client.crt` and `client.key` for probes.
    pub has_client: bool,
    /// Whether the node's kernel has the IPVS module; `None` if unknown.
    pub has_ip_vs: Option<bool>,
    /// The node's present file, whose own settings are kept.
    pub installed: Option<Frontend>,
}

/// The front end of a node, with the paths that it has there.
pub fn node_frontend(request: &NodeRequest<'_>) -> Frontend {
    let mut frontend = request.spec.node_frontend();
    let config_path = |name: &str| Path::new(CONFIG_DIR).join(name);
    let trust = &mut frontend.probe.trust;
    trust.ca = config_path("ca.crt");
    trust.identity = request
        .has_client
        .then(|| (config_path("client.crt"), config_path("client.key")));
    if let Some(installed) = &request.installed {
        keep_own_settings(&mut frontend, installed);
    }
    frontend
}

/// Takes over the settings that only a node's file has, because no cluster file can declare them.
fn keep_own_settings(frontend: &mut Frontend, installed: &Frontend) {
    frontend.drain = installed.drain;
    let (probe, own) = (&mut frontend.probe, &installed.probe);
    (probe.interval, probe.timeout, probe.fall) = (own.interval, own.timeout, own.fall);
    // These two paths follow the release of Kubernetes in the cluster file.
    if !["/readyz", "/healthz"].contains(&own.path.as_str()) {
        probe.path.clone_from(&own.path);
    }
    for (key, service) in &mut frontend.services {
        let Some(own) = installed.services.get(key) else {
            continue;
        };
        for (address, server) in &mut service.servers {
            server.weight = own
                .servers
                .get(address)
                .map_or(server.weight, |it| it.weight);
        }
    }
}

/// Returns a node's files in write order; the manifest or unit that starts the controller comes
/// last. `/etc/hosts` is shared with others, so it is separate: [`hosts()`].
///
/// # Errors
/// A path or an image that can't be rendered.
pub fn files(request: &NodeRequest<'_>) -> Result<Vec<NodeFile>, FrontendJobError> {
    let frontend = node_frontend(request);
    let config_path = |name: &str| Path::new(CONFIG_DIR).join(name);
    let ca = request.ca.to_owned();
    let mut files = vec![
        NodeFile::new(config_path("ca.crt"), 0o644, ca, "the apiservers' CA"),
        NodeFile::new(
            config_path(CONFIG_FILE),
            0o644,
            frontend.render(),
            "frontend.yaml",
        ),
    ];
    let balances_by_ipvs = match frontend.plane {
        PlaneChoice::Ipvs => true,
        PlaneChoice::Auto => request.has_ip_vs != Some(false),
        PlaneChoice::Nft => false,
    };
    // A privileged pod and a unit set the sysctls themselves, and the kernel loads modules on
    // demand.
    if request.kind == FrontendKind::Pod {
        files.extend(kernel::files(&frontend, balances_by_ipvs));
    }
    files.push(controller_file(request)?);
    Ok(files)
}

/// Lists every file that any kind of front end has on a node, except `/etc/hosts`, in write order.
pub fn all_paths() -> Vec<PathBuf> {
    let config_path = |name: &str| Path::new(CONFIG_DIR).join(name);
    vec![
        config_path("ca.crt"),
        config_path(CONFIG_FILE),
        kernel::MODULES.into(),
        kernel::SYSCTLS.into(),
        unit_path(),
        pod_path(),
    ]
}

/// The front end's file on a node.
pub fn config_path() -> PathBuf {
    SetDrained::CONFIG.into()
}

/// The manifest of the static pod.
pub fn pod_path() -> PathBuf {
    Path::new(MANIFEST_DIR).join("etcdha-frontend.yaml")
}

/// The unit.
pub fn unit_path() -> PathBuf {
    "/etc/systemd/system/etcdha-frontend.service".into()
}

fn controller_file(request: &NodeRequest<'_>) -> Result<NodeFile, FrontendJobError> {
    let mut job = FrontendJob {
        image: request.image.to_owned(),
        binary: BINARY_IN_IMAGE.into(),
        config: Path::new(CONFIG_DIR).join(CONFIG_FILE),
        state: STATE_DIR.into(),
        health: HEALTH,
        privileged: request.kind == FrontendKind::PrivilegedPod,
    };
    Ok(match request.kind {
        FrontendKind::Pod | FrontendKind::PrivilegedPod => {
            let what = "etcdha-frontend.yaml (static pod)";
            NodeFile::new(pod_path(), MANIFEST_MODE, render_static_pod(&job)?, what)
        }
        FrontendKind::Unit => {
            request.binary.clone_into(&mut job.binary);
            let what = "etcdha-frontend.service";
            NodeFile::new(unit_path(), UNIT_MODE, render_unit(&job)?, what)
        }
    })
}
