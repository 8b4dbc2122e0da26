//! Where a member's files belong on its host, and what the cluster file says that they contain.

use std::path::{Path, PathBuf};

use etcdha_inventory::MANIFEST_DIR;
use etcdha_inventory::issuance::ServiceAccess;
use etcdha_manifest::{
    ClusterState, EtcdConfig, EtcdPkiPaths, EtcdPodConfig, EtcdPorts, UnitConfig, UrlForms,
};
use etcdha_model::host::Account;
use etcdha_model::{ClusterSpec, MemberSpec, PeerUrl};
use etcdha_pki::{CertificateKind, PairPaths, ca_paths_of, file_in, kinds_of, leaf_paths_of};
use etcdha_steps::{Action, ChownFiles};

/// etcd's own default, which says nothing about the cluster.
pub const DEFAULT_TOKEN: &str = "etcd-cluster";

/// Mode of manifests, as kubeadm writes them.
pub const MANIFEST_MODE: u32 = 0o600;

/// Mode of unit files, as packages install them.
pub const UNIT_MODE: u32 = 0o644;

/// The file that defines how the member runs: its static pod manifest or its unit.
pub fn supervisor_file(spec: &ClusterSpec, member: &MemberSpec) -> PathBuf {
    if spec.is_static_pod(member) {
        etcd_manifest()
    } else {
        spec.etcd.service.unit.clone()
    }
}

/// The manifest of the etcd member.
pub fn etcd_manifest() -> PathBuf {
    Path::new(MANIFEST_DIR).join("etcd.yaml")
}

/// The paths of a member's certificate and key below a certificate directory.
pub fn pair_in(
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
pub fn ca_in(directory: &Path, spec: &ClusterSpec) -> PathBuf {
    file_in(directory, &spec.pki, &ca_paths_of(&spec.pki).cert)
}

/// The static pod configuration of a member. The caller supplies what depends on the running
/// cluster.
pub fn pod_config(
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
pub fn unit_config(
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
        data_dir: spec.data_dir(&member.name).to_owned(),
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

/// The CA's certificate, and the pairs that etcd itself reads. The others belong to its clients.
pub fn tls_files(cluster: &ClusterSpec, spec: &MemberSpec) -> Vec<PathBuf> {
    let directory = &cluster.pki.host_dir;
    let mut files = Vec::from_iter(cluster.etcd.has_tls().then(|| ca_in(directory, cluster)));
    for kind in kinds_of(cluster, spec) {
        if kind.is_dialled() {
            let pair = pair_in(directory, cluster, spec, kind);
            files.extend([pair.cert, pair.key]);
        }
    }
    files
}

/// The step that lets the service's user read its keys and own `more`, or `None` for root.
pub fn chown_files(
    cluster: &ClusterSpec,
    spec: &MemberSpec,
    account: Account,
    more: Vec<PathBuf>,
) -> Option<Action> {
    chown_tls_files(cluster, account, tls_files(cluster, spec), more)
}

/// The step that follows those which write some TLS files of a member that is set up already. Files
/// that its user can read keep their owner, because an installer may have chosen it.
pub fn chown_unreadable_files(
    cluster: &ClusterSpec,
    access: &ServiceAccess,
    written: &[&Path],
) -> Option<Action> {
    let new = access.unreadable_if_written.iter();
    let new = new.filter(|path| written.contains(&path.as_path()));
    let owned: Vec<_> = access.unreadable.iter().chain(new).cloned().collect();
    if owned.is_empty() {
        return None;
    }
    chown_tls_files(cluster, access.account, owned, Vec::new())
}

fn chown_tls_files(
    cluster: &ClusterSpec,
    account: Account,
    owned: Vec<PathBuf>,
    more: Vec<PathBuf>,
) -> Option<Action> {
    let directory = &cluster.pki.host_dir;
    let mut traversable: Vec<PathBuf> = Vec::new();
    for file in &owned {
        let parents = file.ancestors().skip(1);
        let inside = parents
            .take_while(|parent| parent.starts_with(directory) || file.parent() == Some(parent));
        for parent in inside {
            if !traversable.iter().any(|known| known == parent) {
                traversable.push(parent.to_owned());
            }
        }
    }
    chown_to_service(cluster, account, [more, owned].concat(), traversable)
}

/// The step that lets the service's user own some files and enter some directories, or `None` for
/// root.
pub fn chown_to_service(
    cluster: &ClusterSpec,
    account: Account,
    owned: Vec<PathBuf>,
    entered: Vec<PathBuf>,
) -> Option<Action> {
    if account.uid == 0 {
        return None;
    }
    Some(Action::GiveFiles(ChownFiles {
        user: cluster.etcd.service.user.clone(),
        uid: account.uid,
        gid: account.gid,
        owned,
        entered,
    }))
}

/// The client pair, then the server pair as a last resort: it is also a client certificate.
pub const CLIENT_KINDS: [CertificateKind; 2] =
    [CertificateKind::HealthcheckClient, CertificateKind::Server];
