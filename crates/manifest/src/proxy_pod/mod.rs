//! Static pods of haproxy, keepalived and nginx in front of the apiservers.
//!
//! Invariant: a pod has only the capabilities that its program needs and sees only its own
//! configuration. The kubelet restarts it when the configuration changes, because the manifest
//! contains its digest.

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use etcdha_model::Sha256;
use etcdha_model::hex;

use crate::flags::escaped;
use crate::yaml::{Yaml, write};

/// The first line of every manifest.
const MARK: &str = "# Written by etcdha render frontend; changes are lost when it is run again.\n";

/// Listening on a lower port requires a capability.
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

/// What runs in the pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyProgram {
    Haproxy,
    Keepalived,
    Nginx,
}

/// The settings of a proxy's pod.
#[derive(Clone, Debug)]
pub struct ProxyPod {
    /// What runs in it.
    pub program: ProxyProgram,
    /// The image with the program.
    pub image: String,
    /// The configuration, in a directory that holds nothing else.
    pub file: PathBuf,
    /// The configuration's text.
    pub configuration: String,
    /// Further files to mount read-only.
    pub files: Vec<PathBuf>,
    /// The port that clients connect to.
    pub port: u16,
    /// The loopback port for the liveness probe.
    pub health_port: u16,
}

impl ProxyProgram {
    /// The name of program, container and pod.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Haproxy => "haproxy",
            Self::Keepalived => "keepalived",
            Self::Nginx => "nginx",
        }
    }

    fn command(self, file: &str) -> Vec<&str> {
        match self {
            Self::Haproxy => vec!["haproxy", "-W", "-db", "-f", file],
            Self::Keepalived => vec![
                "keepalived",
                "--dont-fork",
                "--log-console",
                "--use-file",
                file,
            ],
            Self::Nginx => vec!["nginx", "-e", "stderr", "-c", file, "-g", "daemon off;"],
        }
    }

    fn capabilities(self, port: u16) -> Vec<&'static str> {
        let low = (port < FIRST_UNPRIVILEGED_PORT).then_some("NET_BIND_SERVICE");
        let own: &[&str] = match self {
            Self::Haproxy => &[],
            // For addresses and routes, the VRRP protocol, and announcements to all neighbours. It
            // drops its groups before it runs a check, and treats the check as passed if it can't.
            Self::Keepalived => return vec!["NET_ADMIN", "NET_BROADCAST", "NET_RAW", "SETGID"],
            // Its workers run as a separate user.
            Self::Nginx => &["SETGID", "SETUID"],
        };
        low.into_iter().chain(own.iter().copied()).collect()
    }
}

/// Renders the manifest.
pub fn render_proxy_pod(pod: &ProxyPod) -> String {
    let name = format!("etcdha-{}", pod.program.as_str());
    let digest = hex(&Sha256::digest(&pod.configuration));
    let metadata = Yaml::Map(vec![
        (
            "annotations",
            Yaml::Named(vec![(
                "etcdha.dev/config-sha256".to_owned(),
                Yaml::text(&digest),
            )]),
        ),
        (
            "labels",
            Yaml::Named(vec![
                ("component".to_owned(), Yaml::text(&name)),
                ("tier".to_owned(), Yaml::text("control-plane")),
            ]),
        ),
        ("name", Yaml::text(&name)),
        ("namespace", Yaml::text("kube-system")),
    ]);
    let (mounts, volumes) = volumes(pod);
    let seccomp = Yaml::Map(vec![("type", Yaml::text("RuntimeDefault"))]);
    let spec = Yaml::Map(vec![
        ("containers", Yaml::List(vec![container(pod, mounts)])),
        ("hostNetwork", Yaml::Bool(true)),
        ("priorityClassName", Yaml::text("system-node-critical")),
        (
            "securityContext",
            Yaml::Map(vec![("seccompProfile", seccomp)]),
        ),
        ("volumes", Yaml::List(volumes)),
    ]);
    let manifest = Yaml::Map(vec![
        ("apiVersion", Yaml::text("v1")),
        ("kind", Yaml::text("Pod")),
        ("metadata", metadata),
        ("spec", spec),
    ]);
    format!("{MARK}{}", write(&manifest))
}

fn container(pod: &ProxyPod, mounts: Vec<Yaml>) -> Yaml {
    let program = pod.program;
    let file = pod.file.to_string_lossy();
    let command = program.command(&file).into_iter();
    let command = command.map(|word| Yaml::text(escaped(word)));
    let list = |words: &[&str]| Yaml::List(words.iter().copied().map(Yaml::text).collect());
    let mut capabilities = vec![("drop", list(&["ALL"]))];
    let needed = program.capabilities(pod.port);
    if !needed.is_empty() {
        capabilities.insert(0, ("add", list(&needed)));
    }
    let context = Yaml::Map(vec![
        ("allowPrivilegeEscalation", Yaml::Bool(false)),
        ("capabilities", Yaml::Map(capabilities)),
        ("readOnlyRootFilesystem", Yaml::Bool(true)),
        // Root without capabilities, because only its owner can read the configuration.
        ("runAsUser", Yaml::Int(0)),
    ]);
    let mut fields = vec![
        ("command", Yaml::List(command.collect())),
        ("image", Yaml::text(&pod.image)),
        ("imagePullPolicy", Yaml::text("IfNotPresent")),
    ];
    fields.extend(liveness(pod).map(|probe| ("livenessProbe", probe)));
    let requests = Yaml::Map(vec![
        ("cpu", Yaml::text("50m")),
        ("memory", Yaml::text("64Mi")),
    ]);
    fields.extend([
        ("name", Yaml::text(program.as_str())),
        ("resources", Yaml::Map(vec![("requests", requests)])),
        ("securityContext", context),
        ("volumeMounts", Yaml::List(mounts)),
    ]);
    Yaml::Map(fields)
}

/// Probes the proxy itself, not the apiservers, which a restart would not bring back. keepalived
/// has no port to probe; when it exits, so does its container.
fn liveness(pod: &ProxyPod) -> Option<Yaml> {
    let port = ("port", Yaml::Int(pod.health_port.into()));
    let host = ("host", Yaml::text("127.0.0.1"));
    let action = match pod.program {
        ProxyProgram::Haproxy => (
            "httpGet",
            Yaml::Map(vec![host, ("path", Yaml::text("/livez")), port]),
        ),
        ProxyProgram::Nginx => ("tcpSocket", Yaml::Map(vec![host, port])),
        ProxyProgram::Keepalived => return None,
    };
    let mut fields = vec![
        ("failureThreshold", Yaml::Int(3)),
        ("initialDelaySeconds", Yaml::Int(5)),
        ("periodSeconds", Yaml::Int(10)),
        ("timeoutSeconds", Yaml::Int(5)),
    ];
    fields.push(action);
    fields.sort_by_key(|(name, _)| *name);
    Some(Yaml::Map(fields))
}

/// The mounts and volumes. The configuration's whole directory is mounted, because a single-file
/// mount would keep showing the old file after it is replaced.
fn volumes(pod: &ProxyPod) -> (Vec<Yaml>, Vec<Yaml>) {
    let directory = pod.file.parent().unwrap_or(Path::new("/"));
    let (mut mounts, mut volumes) = (Vec::new(), Vec::new());
    let files = pod.files.iter().map(|file| (file.as_path(), "File"));
    let all = std::iter::once((directory, "Directory")).chain(files);
    for (number, (path, kind)) in all.enumerate() {
        let (name, path) = (format!("host-{number}"), path.to_string_lossy());
        mounts.push(Yaml::Map(vec![
            ("mountPath", Yaml::text(path.as_ref())),
            ("name", Yaml::text(&name)),
            ("readOnly", Yaml::Bool(true)),
        ]));
        let host_path = Yaml::Map(vec![
            ("path", Yaml::text(path.as_ref())),
            ("type", Yaml::text(kind)),
        ]);
        volumes.push(Yaml::Map(vec![
            ("hostPath", host_path),
            ("name", Yaml::text(&name)),
        ]));
    }
    if pod.program != ProxyProgram::Haproxy {
        // For their PID files.
        mounts.push(Yaml::Map(vec![
            ("mountPath", Yaml::text("/run")),
            ("name", Yaml::text("run")),
        ]));
        volumes.push(Yaml::Map(vec![
            ("emptyDir", Yaml::Map(Vec::new())),
            ("name", Yaml::text("run")),
        ]));
    }
    (mounts, volumes)
}
