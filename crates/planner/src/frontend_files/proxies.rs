//! Renders the configurations of haproxy, keepalived and nginx on a node, either for the
//! distribution's service or with a static pod that runs them.

use std::path::{Path, PathBuf};

use crate::member_files::MANIFEST_MODE;
use etcdha_inventory::MANIFEST_DIR;
use etcdha_manifest::frontend::{
    LvsSetup, MARK, ProxySetup, Runner, SetupError, VrrpSetup, proxy_config_name, render_haproxy,
    render_keepalived, render_keepalived_director, render_keepalived_lvs, render_nginx,
};
use etcdha_manifest::proxy_pod::{ProxyPod, ProxyProgram, render_proxy_pod};
use etcdha_model::{ClusterSpec, MemberSpec, OutsideProxy};

use super::NodeFile;

/// Where the configurations of pods are, each in a directory of its own.
const POD_CONFIG_DIR: &str = "/etc/etcdha";
/// The apiservers' CA beside haproxy's configuration.
const CA: &str = "ca.crt";
/// haproxy's configuration may hold a password hash.
const SECRET_MODE: u32 = 0o600;
/// The other files hold nothing that is not visible on the network.
const OPEN_MODE: u32 = 0o644;

/// A program that balances instead of the kernel, or manages the kernel instead of etcdha.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProxyKind {
    Haproxy,
    /// keepalived, which moves the virtual address to a host whose haproxy works.
    Keepalived,
    /// keepalived, which manages the node's own IPVS table.
    KeepalivedLvs,
    /// nginx with its `stream` module.
    Nginx,
}

/// A node and the proxy to configure on it.
#[derive(Clone, Debug)]
pub struct ProxyRequest<'a> {
    /// The declared cluster.
    pub spec: &'a ClusterSpec,
    /// The node.
    pub member: &'a MemberSpec,
    /// The proxy program.
    pub kind: ProxyKind,
    /// The image of a static pod; none for the distribution's service.
    pub image: Option<&'a str>,
    /// etcdha on the node, which keepalived calls.
    pub binary: &'a Path,
    /// The apiservers' CA, for a haproxy on a host that lacks it; none for the node's own.
    pub ca: Option<&'a str>,
}

impl ProxyKind {
    pub fn program(self) -> ProxyProgram {
        match self {
            Self::Haproxy => ProxyProgram::Haproxy,
            Self::Keepalived | Self::KeepalivedLvs => ProxyProgram::Keepalived,
            Self::Nginx => ProxyProgram::Nginx,
        }
    }

    pub fn file_name(self) -> &'static str {
        proxy_config_name(self.program())
    }

    /// The command to run on the node once the files are there.
    pub fn next_command(self, is_pod: bool) -> String {
        let program = self.program().as_str();
        if is_pod {
            format!("kubectl -n kube-system get pods -l component=etcdha-{program}")
        } else {
            format!("systemctl reload-or-restart {program}")
        }
    }
}

/// Returns a node's files in write order; the pod manifest comes last.
///
/// # Errors
/// If the cluster file lacks settings that this kind needs.
pub fn proxy_files(request: &ProxyRequest<'_>) -> Result<Vec<NodeFile>, SetupError> {
    let configuration = proxy_configuration(request)?;
    let program = request.kind.program();
    let directory = directory(request);
    let file = directory.join(request.kind.file_name());
    let mode = match request.kind {
        ProxyKind::Haproxy => SECRET_MODE,
        _ => OPEN_MODE,
    };
    let what = request.kind.file_name();
    let ca = request.ca.map(|ca| {
        let contents = format!("{MARK}{ca}");
        NodeFile::new(
            directory.join(CA),
            OPEN_MODE,
            contents,
            "the apiservers' CA",
        )
    });
    let mut files: Vec<_> = ca.into_iter().collect();
    files.push(NodeFile::new(&file, mode, configuration.clone(), what));
    if let Some(image) = request.image {
        let frontend = balanced(request).frontend;
        let pod = ProxyPod {
            program,
            image: image.to_owned(),
            file,
            // A changed digest makes the kubelet restart the program, which only reads the CA at
            // startup.
            configuration: format!("{}{configuration}", request.ca.unwrap_or_default()),
            files: mounted(request)?,
            port: frontend.port.unwrap_or(request.spec.apiserver.port),
            health_port: frontend.proxy.health_port,
        };
        let name = format!("etcdha-{}.yaml", program.as_str());
        let path = Path::new(MANIFEST_DIR).join(&name);
        let what = format!("{name} (static pod)");
        let contents = render_proxy_pod(&pod);
        files.push(NodeFile::new(path, MANIFEST_MODE, contents, what));
    }
    Ok(files)
}

/// Where the program's files are.
fn directory(request: &ProxyRequest<'_>) -> PathBuf {
    let parent = match request.image {
        Some(_) => POD_CONFIG_DIR,
        None => "/etc",
    };
    Path::new(parent).join(request.kind.program().as_str())
}

/// The cluster with the address that the program serves as its virtual address.
fn balanced(request: &ProxyRequest<'_>) -> ClusterSpec {
    let mut spec = request.spec.clone();
    let frontend = &mut spec.frontend;
    if let Some(outside) = frontend.proxy.outside()
        && request.kind != ProxyKind::KeepalivedLvs
    {
        (frontend.vip, frontend.second_vip) = (Some(outside.ip()), None);
        frontend.port = Some(outside.port());
    }
    spec
}

/// Renders the program's own configuration file.
pub fn proxy_configuration(request: &ProxyRequest<'_>) -> Result<String, SetupError> {
    let (spec, member) = (&balanced(request), request.member);
    let name = member.name.as_str();
    let runner = match request.image {
        Some(_) => Runner::Pod,
        None => Runner::Service,
    };
    Ok(match request.kind {
        ProxyKind::Haproxy => {
            let mut setup = ProxySetup::of(spec, member)?;
            if request.ca.is_some() {
                setup.ca = directory(request).join(CA);
            }
            render_haproxy(&setup, runner)
        }
        ProxyKind::Nginx => render_nginx(&ProxySetup::of(spec, member)?),
        ProxyKind::Keepalived if spec.frontend.proxy.program == Some(OutsideProxy::Lvs) => {
            render_keepalived_director(
                name,
                &VrrpSetup::of(spec, member)?,
                &LvsSetup::of(spec, member)?,
            )
        }
        ProxyKind::Keepalived => {
            // The haproxy setup that keepalived monitors must be valid too.
            let health_port = ProxySetup::of(spec, member)?.proxy.health_port;
            let instances = VrrpSetup::of(spec, member)?;
            render_keepalived(
                name,
                &instances,
                request.binary,
                health_port,
                spec.frontend.proxy.program,
            )
        }
        ProxyKind::KeepalivedLvs => render_keepalived_lvs(name, &LvsSetup::of(spec, member)?),
    })
}

/// Further files that the program reads.
fn mounted(request: &ProxyRequest<'_>) -> Result<Vec<PathBuf>, SetupError> {
    Ok(match request.kind {
        // Its directory is mounted anyway.
        ProxyKind::Haproxy if request.ca.is_some() => Vec::new(),
        ProxyKind::Haproxy => vec![ProxySetup::of(&balanced(request), request.member)?.ca],
        ProxyKind::Keepalived => vec![request.binary.to_owned()],
        ProxyKind::KeepalivedLvs | ProxyKind::Nginx => Vec::new(),
    })
}
