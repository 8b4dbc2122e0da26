//! Where a member's files are on its host, and what the cluster file says about its pod.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::{Node, Process};
use etcdha_inventory::MANIFEST_DIR;
use etcdha_manifest::kubeadm::{KubeconfigServerError, server_of};
use etcdha_manifest::{
    ClusterState, EtcdConfig, EtcdPkiPaths, EtcdPodConfig, EtcdPorts, UnitConfig, UrlForms,
};
use etcdha_model::{ClusterSpec, Endpoint, MemberSpec, PeerUrl, Sha256, hex};
use etcdha_pki::{CertificateKind, PairPaths, ca_paths_of, file_in, leaf_paths_of};
use etcdha_plan::{Action, RemoveFile, Target};
use zeroize::Zeroizing;

pub use etcdha_pki::kinds_of;

/// Mode of manifests, as kubeadm writes them.
pub(crate) const MANIFEST_MODE: u32 = 0o600;

/// The reason for not editing a non-UTF-8 manifest, which the kubelet may still accept.
pub(crate) const NOT_UTF8: &str = "it is not UTF-8; save it so, and it can be edited";

/// Mode of unit files, as packages install them.
pub(crate) const UNIT_MODE: u32 = 0o644;

/// The file that defines how the member runs: its static pod manifest or its unit.
pub(crate) fn supervisor_file(spec: &ClusterSpec, member: &MemberSpec) -> PathBuf {
    if spec.is_static_pod(member) {
        etcd_manifest()
    } else {
        spec.etcd.service.unit.clone()
    }
}

/// The manifest of the etcd member.
pub(crate) fn etcd_manifest() -> PathBuf {
    Path::new(MANIFEST_DIR).join("etcd.yaml")
}

/// This machine, as the node that holds the operator's own files.
pub fn operator_node() -> Node {
    let name = Target::Operator.name().parse();
    let name = name.unwrap_or_else(|_| unreachable!("the operator's name is a valid node name"));
    Node {
        name,
        host: etcdha_host::Host::Local,
    }
}

/// Returns the server of a kubeconfig on a node, or why it has none; `None` if there is no such
/// file.
pub(crate) fn kubeconfig_server(
    node: &Node,
    path: &str,
) -> Result<Option<Result<Endpoint, KubeconfigServerError>>, FileError> {
    // It may hold a private key.
    let text = node.read(Path::new(path))?.map(Zeroizing::new);
    Ok(text.map(|text| server_of(&text)))
}

/// Returns the variables that a process was started with; `None` if they can't be read.
pub(crate) fn environment_of(
    node: &Node,
    process: &Process,
) -> Result<Option<BTreeMap<String, String>>, FileError> {
    let path = PathBuf::from(format!("/proc/{}/environ", process.pid));
    let bytes = if_readable(node.read(&path))?.flatten().map(Zeroizing::new);
    Ok(bytes.map(|bytes| {
        let entries = bytes.split(|byte| *byte == 0).filter_map(|entry| {
            let (name, value) = str::from_utf8(entry).ok()?.split_once('=')?;
            Some((name.to_owned(), value.to_owned()))
        });
        entries.collect()
    }))
}

/// Returns the step that removes a file of a node and keeps a backup; `None` if there is no such file.
pub(crate) fn removal(node: &Node, path: &Path) -> Result<Option<Action>, FileError> {
    let found = node.read(path)?.map(Zeroizing::new).zip(node.mode(path)?);
    Ok(found.map(|(bytes, mode)| {
        Action::RemoveFile(RemoveFile {
            what: path.display().to_string(),
            path: path.to_owned(),
            mode,
            sha256: hex(&Sha256::digest(&bytes)),
        })
    }))
}

/// For files that may be left out if they can't be read. A lost connection stays an error, because
/// it says nothing about the file.
pub(crate) fn if_readable<T>(result: Result<T, FileError>) -> Result<Option<T>, FileError> {
    match result {
        Err(error) if error.source.kind() == ErrorKind::NotConnected => Err(error),
        result => Ok(result.ok()),
    }
}

/// The paths of a member's certificate and key below a certificate directory.
pub(crate) fn pair_in(
    directory: &Path,
    spec: &ClusterSpec,
    member: &MemberSpec,
    kind: CertificateKind,
) -> PairPaths {
    let paths = leaf_paths_of(spec, member, kind);
    PairPaths {
        cert: file_in(directory, &spec.pki, &paths.cert),
        key: file_in(directory, &spec.pki, &paths.key),
    }
}

/// The CA's certificate below a certificate directory.
pub(crate) fn ca_in(directory: &Path, spec: &ClusterSpec) -> PathBuf {
    file_in(directory, &spec.pki, &ca_paths_of(&spec.pki).cert)
}

/// The static pod configuration of a member. The caller supplies what depends on the running
/// cluster.
pub(crate) fn pod_config(
    spec: &ClusterSpec,
    member: &MemberSpec,
    initial_cluster: Vec<(String, PeerUrl)>,
    state: ClusterState,
) -> EtcdPodConfig {
    EtcdPodConfig {
        etcd: etcd_config(spec, member, initial_cluster, state),
        image: spec.etcd.image.clone(),
        resources: spec.etcd.resources.clone(),
        attempt: None,
    }
}

/// The unit configuration of a member. The caller supplies what depends on the running cluster.
pub(crate) fn unit_config(
    spec: &ClusterSpec,
    member: &MemberSpec,
    initial_cluster: Vec<(String, PeerUrl)>,
    state: ClusterState,
) -> UnitConfig {
    let service = &spec.etcd.service;
    UnitConfig {
        etcd: etcd_config(spec, member, initial_cluster, state),
        binary: service.binary.clone(),
        user: service.user.clone(),
        environment_file: service.environment_file.clone(),
    }
}

fn etcd_config(
    spec: &ClusterSpec,
    member: &MemberSpec,
    initial_cluster: Vec<(String, PeerUrl)>,
    state: ClusterState,
) -> EtcdConfig {
    let directory = &spec.pki.host_dir;
    let server = pair_in(directory, spec, member, CertificateKind::Server);
    let peer = pair_in(directory, spec, member, CertificateKind::Peer);
    let ca = ca_in(directory, spec);
    EtcdConfig {
        name: member.name.clone(),
        member: member.etcd_name().to_owned(),
        advertise_address: member.address,
        extra_listen_addresses: member.extra_addresses.clone(),
        version: spec.etcd.version.clone(),
        data_dir: spec.etcd.data_dir.clone(),
        pki: EtcdPkiPaths {
            server_cert: server.cert,
            server_key: server.key,
            trusted_ca: ca.clone(),
            peer_cert: peer.cert,
            peer_key: peer.key,
            peer_trusted_ca: ca,
        },
        ports: EtcdPorts {
            client: spec.etcd.client_port,
            peer: spec.etcd.peer_port,
            metrics: spec.etcd.metrics_port,
        },
        urls: UrlForms {
            plain_clients: !spec.etcd.client_tls,
            plain_peers: !spec.etcd.peer_tls,
            client_host: member.client_host.clone(),
            peer_host: member.peer_host.clone(),
        },
        initial_cluster,
        state,
        cluster_token: spec.etcd.cluster_token.clone(),
        quota_backend_bytes: spec.etcd.quota_backend_bytes,
        snapshot_count: spec.etcd.snapshot_count,
        extra_args: spec.etcd.extra_args.clone(),
    }
}
