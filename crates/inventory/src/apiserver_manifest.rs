//! What the manifest of a kube-apiserver says: its address, and the etcd that it uses.

use std::path::PathBuf;

use etcdha_manifest::apiserver::{ServersOverride, etcd_of};
use etcdha_manifest::flags::{Flags, Program};
use etcdha_manifest::pod::{PathInPod, StaticPod};
use etcdha_model::kubernetes::{EtcdFlags, ProcessIdentity};
use etcdha_model::{ApiserverUrl, ClientUrl, Host, MemberSpec};
use etcdha_steps::EtcdUse;

/// The default etcd key prefix of an apiserver.
const DEFAULT_PREFIX: &str = "/registry";

/// The default port of an apiserver.
const DEFAULT_PORT: u16 = 6443;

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
    pub client_ca: Option<PathBuf>,
    /// Host paths of its kubelet client certificate and key.
    pub kubelet_pair: Option<(PathBuf, PathBuf)>,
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

/// Parses an apiserver manifest. Returns `None` for any other pod.
///
/// # Errors
/// If it is not a pod, or its flags can't be determined.
pub fn read_manifest(text: &str, member: &MemberSpec) -> Result<Option<ApiserverSettings>, String> {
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
    let ca_file = on_host("etcd-cafile");
    let cert_file = on_host("etcd-certfile");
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
    let mut urls = Vec::new();
    let mut unreadable = Vec::new();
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
