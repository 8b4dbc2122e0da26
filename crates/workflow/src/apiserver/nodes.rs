//! Finds the kube-apiservers of a cluster file: their manifests and addresses, and which etcd they
//! use.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use etcdha_clients::apiserver::{EtcdFlags, ProcessIdentity, RunningApiserver};
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_inventory::MANIFEST_DIR;
use etcdha_manifest::apiserver::{ServersOverride, etcd_of};
use etcdha_manifest::flags::{Flags, Program};
use etcdha_manifest::pod::{PathInPod, StaticPod, VolumeSource};
use etcdha_model::{ApiserverUrl, ClientUrl, ClusterSpec, Host, MemberSpec, NodeName, Role};
use etcdha_plan::EtcdUse;

use crate::node::files::{MANIFEST_MODE, NOT_UTF8};
use crate::{Cluster, node};

/// The default etcd key prefix of an apiserver.
const DEFAULT_PREFIX: &str = "/registry";

/// The default port of an apiserver.
const DEFAULT_PORT: u16 = 6443;

/// The nodes that run an apiserver, in the file's order.
pub fn control_plane(spec: &ClusterSpec) -> impl Iterator<Item = &MemberSpec> {
    let members = spec.members.iter();
    members.filter(|member| member.roles.contains(&Role::ControlPlane))
}

/// Returns the reachable nodes whose apiservers connect to etcd at one of these URLs.
///
/// # Errors
/// If a manifest can't be read.
pub(crate) fn apiservers_using(
    spec: &Cluster,
    urls: &[ClientUrl],
) -> Result<Vec<NodeName>, FileError> {
    apiservers_where(spec, |used| used.iter().any(|url| urls.contains(url)))
}

/// Returns the reachable nodes whose apiservers' etcd URLs meet a condition.
pub(super) fn apiservers_where(
    spec: &Cluster,
    condition: impl Fn(&[ClientUrl]) -> bool,
) -> Result<Vec<NodeName>, FileError> {
    let mut names = Vec::new();
    for node in node::identity::reachable(spec, control_plane(spec)) {
        if let Some(member) = spec.member(&node.name)
            && let FoundManifest::One(manifest) = find_manifest(&node, member, spec)?
            && condition(&manifest.settings.etcd.dial)
        {
            names.push(node.name);
        }
    }
    Ok(names)
}

/// The result of searching a node's manifest directory for the apiserver.
#[derive(Clone, Debug)]
pub enum FoundManifest {
    /// No apiserver.
    None,
    /// Exactly one.
    One(Box<ApiserverManifest>),
    /// More than one; the kubelet would run them all.
    Several(Vec<PathBuf>),
    /// A file named like an apiserver manifest can't be parsed as a pod.
    Unreadable(PathBuf, String),
    /// The manifest advertises another node's address, so the host is not this node's.
    OtherNode(PathBuf, String),
}

/// The manifest of a kube-apiserver.
#[derive(Clone, Debug)]
pub struct ApiserverManifest {
    /// Its path on the host.
    pub path: PathBuf,
    /// Its permission bits.
    pub mode: u32,
    pub text: String,
    /// The settings parsed from its text.
    pub settings: ApiserverSettings,
}

/// The apiserver settings in a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiserverSettings {
    /// The etcd it uses.
    pub etcd: EtcdUse,
    /// Flags whose file is not mounted from the host, as (flag, path).
    pub outside: Vec<(String, String)>,
    /// Servers that can't be parsed as URLs.
    pub unreadable: Vec<String>,
    /// `--etcd-servers-overrides`, each with the URLs to dial from this machine.
    pub overrides: Vec<(ServersOverride, Vec<ClientUrl>)>,
    /// Identifies its process.
    pub process: ProcessIdentity,
    /// The URL it serves at.
    pub url: ApiserverUrl,
    /// Host path of the client CA. With kubeadm, that CA also signs the serving certificate.
    pub(super) client_ca: Option<PathBuf>,
    /// Host paths of its kubelet client certificate and key.
    pub(super) kubelet_pair: Option<(PathBuf, PathBuf)>,
}

/// Looks for the apiserver's manifest. The kubelet reads every file there, whatever its name.
///
/// # Errors
/// If the directory or a file can't be read.
pub(crate) fn find_manifest(
    node: &Node,
    member: &MemberSpec,
    spec: &ClusterSpec,
) -> Result<FoundManifest, FileError> {
    find_manifest_in(Path::new(MANIFEST_DIR), node, member, spec)
}

/// As [`find_manifest`], in another directory of the node.
///
/// # Errors
/// As [`find_manifest`].
pub(crate) fn find_manifest_in(
    directory: &Path,
    node: &Node,
    member: &MemberSpec,
    spec: &ClusterSpec,
) -> Result<FoundManifest, FileError> {
    let mut found = Vec::new();
    for name in node.manifests(directory)? {
        let path = directory.join(&name);
        let bytes = node.read(&path)?.unwrap_or_default();
        // After a lossy conversion, different bytes would be written back.
        let Ok(text) = String::from_utf8(bytes) else {
            if name.contains("apiserver") {
                return Ok(FoundManifest::Unreadable(path, NOT_UTF8.to_owned()));
            }
            continue;
        };
        match read_manifest(&text, member) {
            Ok(Some(settings)) => found.push(ApiserverManifest {
                mode: node.mode(&path)?.unwrap_or(MANIFEST_MODE),
                path,
                text,
                settings,
            }),
            Ok(None) => {}
            Err(why) if name.contains("apiserver") => {
                return Ok(FoundManifest::Unreadable(path, why));
            }
            Err(_) => {}
        }
    }
    Ok(match found.len() {
        0 => FoundManifest::None,
        1 => check_owner(found.remove(0), member, spec),
        _ => FoundManifest::Several(found.into_iter().map(|manifest| manifest.path).collect()),
    })
}

/// Checks that the manifest belongs to this node: members without `ssh:` or `root:` share the host
/// that etcdha runs on.
fn check_owner(
    manifest: ApiserverManifest,
    member: &MemberSpec,
    spec: &ClusterSpec,
) -> FoundManifest {
    let advertised = manifest.settings.process.advertise_address.clone();
    let is_foreign = match &advertised {
        Some(address) => address
            .parse::<IpAddr>()
            .is_ok_and(|address| !member.addresses().any(|own_address| own_address == address)),
        None => {
            let mut others = control_plane(spec).filter(|other| other.name != member.name);
            others.any(|other| other.root() == member.root() && other.ssh == member.ssh)
        }
    };
    if is_foreign {
        FoundManifest::OtherNode(manifest.path, advertised.unwrap_or_default())
    } else {
        FoundManifest::One(Box::new(manifest))
    }
}

/// Parses an apiserver manifest. Returns `None` for any other pod.
///
/// # Errors
/// If it is not a pod, or its flags can't be determined.
pub(crate) fn read_manifest(
    text: &str,
    member: &MemberSpec,
) -> Result<Option<ApiserverSettings>, String> {
    let pod = StaticPod::parse(text.as_bytes()).map_err(|error| error.to_string())?;
    let (Some(container), Some(etcd)) = (Program::Apiserver.container(&pod), etcd_of(&pod)) else {
        return Ok(None);
    };
    let flags = Flags::of(container, Program::Apiserver.dialect());
    if flags.in_shell() {
        return Err("a shell starts the apiserver, so its flags can't be seen".to_owned());
    }
    let mut outside = Vec::new();
    let mut on_host = |flag: &str| {
        let file = flags.value(flag)?;
        match pod.locate(container, file) {
            PathInPod::Host { path, .. } => Some(PathBuf::from(path)),
            _ => {
                outside.push((flag.to_owned(), file.to_owned()));
                None
            }
        }
    };
    let (ca_file, cert_file) = (on_host("etcd-cafile"), on_host("etcd-certfile"));
    let key_file = on_host("etcd-keyfile");
    let host_path = |flag: &str| match pod.locate(container, flags.value(flag)?) {
        PathInPod::Host { path, .. } => Some(PathBuf::from(path)),
        _ => None,
    };
    let client_ca = host_path("client-ca-file");
    let kubelet_pair = host_path("kubelet-client-certificate").zip(host_path("kubelet-client-key"));
    let (dial_urls, unreadable) = dial_urls(&etcd.servers, member);
    let overrides = etcd.overrides.iter();
    let overrides = overrides.map(|part| (part.clone(), dial_all(&part.servers, member)));
    Ok(Some(ApiserverSettings {
        overrides: overrides.collect(),
        etcd: EtcdUse {
            flags: EtcdFlags {
                servers: etcd.servers.clone(),
                ca_file: etcd.ca_file,
                cert_file: etcd.cert_file,
                key_file: etcd.key_file,
            },
            prefix: etcd.prefix.unwrap_or_else(|| DEFAULT_PREFIX.to_owned()),
            dial: dial_urls,
            ca_file,
            cert_file,
            key_file,
        },
        outside,
        unreadable,
        process: ProcessIdentity {
            advertise_address: flags.value("advertise-address").map(str::to_owned),
            secure_port: flags.value("secure-port").map(str::to_owned),
        },
        url: url(&flags, member),
        client_ca,
        kubelet_pair,
    }))
}

/// Returns the URL of the advertised address, which the serving certificate covers.
fn url(flags: &Flags<'_>, member: &MemberSpec) -> ApiserverUrl {
    let advertised = flags.value("advertise-address");
    let host = advertised.and_then(|address| address.parse().ok());
    let port = flags
        .value("secure-port")
        .and_then(|port| port.parse().ok());
    ApiserverUrl::https(
        host.unwrap_or(Host::Ip(member.address)),
        port.unwrap_or(DEFAULT_PORT),
    )
}

/// Returns the URLs to dial from this machine, and the servers that are not valid URLs.
fn dial_urls(servers: &[String], member: &MemberSpec) -> (Vec<ClientUrl>, Vec<String>) {
    let (mut urls, mut unreadable) = (Vec::new(), Vec::new());
    for server in servers {
        match server.parse::<ClientUrl>() {
            Ok(mut url) => {
                // The node's loopback address is not reachable from this machine.
                if url.0.host.is_loopback() {
                    url.0.host = Host::Ip(member.address);
                }
                urls.push(url);
            }
            Err(_) => unreadable.push(server.clone()),
        }
    }
    (urls, unreadable)
}

fn dial_all(servers: &[String], member: &MemberSpec) -> Vec<ClientUrl> {
    dial_urls(servers, member).0
}

/// Why a file that a flag names can't be used inside the pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileProblem {
    /// The path is in the container image, or in a volume that is not mounted from the host.
    NotHostMounted,
    /// The host has no such file.
    Missing,
    /// It is a symlink to a path outside the mount.
    LinkOutsideMount(PathBuf),
    /// It can't be read.
    Unreadable(String),
}

/// Checks that the manifest's etcd TLS files are readable inside the pod.
pub(crate) fn file_problems(
    node: &Node,
    text: &str,
    settings: &ApiserverSettings,
) -> Vec<(String, FileProblem)> {
    let outside = settings.outside.iter();
    let mut problems: Vec<_> = outside
        .map(|(flag, path)| (format!("--{flag}={path}"), FileProblem::NotHostMounted))
        .collect();
    let Ok(pod) = StaticPod::parse(text.as_bytes()) else {
        return problems;
    };
    let files = [
        ("etcd-cafile", &settings.etcd.flags.ca_file),
        ("etcd-certfile", &settings.etcd.flags.cert_file),
        ("etcd-keyfile", &settings.etcd.flags.key_file),
    ];
    for (flag, file) in files {
        let Some(file) = file else { continue };
        if let Some(problem) = file_problem(node, &pod, file) {
            problems.push((format!("--{flag}={file}"), problem));
        }
    }
    problems
}

fn file_problem(node: &Node, pod: &StaticPod, file: &str) -> Option<FileProblem> {
    let container = Program::Apiserver.container(pod)?;
    let PathInPod::Host { path, volume, .. } = pod.locate(container, file) else {
        // Already reported as `Outside`.
        return None;
    };
    let resolved = match node.follow(Path::new(&path)) {
        Ok(resolved) => resolved,
        Err(error) => return Some(FileProblem::Unreadable(error.to_string())),
    };
    match node.read(&resolved) {
        Ok(Some(_)) => {}
        Ok(None) => return Some(FileProblem::Missing),
        Err(error) => return Some(FileProblem::Unreadable(error.to_string())),
    }
    let VolumeSource::HostPath { path: mounted, .. } = &volume.source else {
        return None;
    };
    // Inside the pod, a symlink resolves against the pod's mounts.
    let is_within_mount = match node.follow(Path::new(&mounted.value)) {
        Ok(mounted) => resolved.starts_with(mounted),
        Err(error) => return Some(FileProblem::Unreadable(error.to_string())),
    };
    let resolved_text = resolved.to_string_lossy();
    let elsewhere = pod.locate(container, &resolved_text);
    let is_mounted = matches!(elsewhere, PathInPod::Host { path, .. } if path == resolved_text);
    (!is_within_mount && !is_mounted).then_some(FileProblem::LinkOutsideMount(resolved))
}

/// Returns the etcd flags of the apiserver process, if one is visible. Picks the newest of several:
/// a terminating one may serve its open watches for half a minute.
pub(crate) fn running_flags(
    node: &Node,
    process: &ProcessIdentity,
) -> Result<Option<EtcdFlags>, FileError> {
    let processes = node.processes("kube-apiserver")?;
    let running = processes.iter().filter_map(|found| {
        let running = RunningApiserver::of(found.pid, &found.argv)?;
        (running.identity == *process).then_some((found.started, running))
    });
    let youngest = running.max_by_key(|(started, _)| *started);
    Ok(youngest.map(|(_, running)| running.etcd))
}
