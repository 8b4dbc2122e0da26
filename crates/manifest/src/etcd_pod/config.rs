//! The input for rendering a member's pod or unit.

use std::net::IpAddr;
use std::path::PathBuf;

use etcdha_model::{EtcdUrl, EtcdVersion, ExtraArg, Host, NodeName, PeerUrl, Resources};

/// The settings of one etcd member, whether it runs as a static pod or as a unit.
#[derive(Clone, Debug)]
pub struct EtcdConfig {
    /// Name of the node.
    pub name: NodeName,
    /// The member's name in etcd.
    pub member: String,
    /// The address it advertises to clients and peers.
    pub advertise_address: IpAddr,
    /// Further addresses to listen on, for instance of the other address family.
    pub extra_listen_addresses: Vec<IpAddr>,
    /// The etcd release, which determines flags and probes.
    pub version: EtcdVersion,
    /// Data directory on the host.
    pub data_dir: PathBuf,
    /// Certificates and keys on the host.
    pub pki: EtcdPkiPaths,
    pub ports: EtcdPorts,
    /// How its URLs differ from `https://ADDRESS:PORT`.
    pub urls: UrlForms,
    /// Every member, including this one, with a peer URL. A member with several URLs appears once
    /// per URL, and a member without a name appears under its ID in hex.
    pub initial_cluster: Vec<(String, PeerUrl)>,
    /// Whether this start bootstraps a cluster or joins one.
    pub state: ClusterState,
    /// `--initial-cluster-token`; etcd's own default when absent.
    pub cluster_token: Option<String>,
    /// `--quota-backend-bytes`; etcd's own default (2 GiB) when absent.
    pub quota_backend_bytes: Option<u64>,
    /// `--snapshot-count`.
    pub snapshot_count: u64,
    /// Extra flags. They override those that etcdha sets, and a name may appear several times.
    pub extra_args: Vec<ExtraArg>,
}

/// How a member's URLs differ from `https://ADDRESS:PORT`.
#[derive(Clone, Debug, Default)]
pub struct UrlForms {
    /// Clients use no TLS.
    pub plain_clients: bool,
    /// Peers use no TLS.
    pub plain_peers: bool,
    /// What it advertises to clients in place of its address.
    pub client_host: Option<Host>,
    /// What it advertises to peers in place of its address.
    pub peer_host: Option<Host>,
}

impl EtcdConfig {
    /// Its client URL at `host`, or else at its address.
    pub(super) fn client_url(&self, host: Option<Host>) -> EtcdUrl {
        let host = host.unwrap_or(Host::Ip(self.advertise_address));
        EtcdUrl::new(!self.urls.plain_clients, host, self.ports.client)
    }

    /// Its peer URL at `host`, or else at its address.
    pub(super) fn peer_url(&self, host: Option<Host>) -> EtcdUrl {
        let host = host.unwrap_or(Host::Ip(self.advertise_address));
        EtcdUrl::new(!self.urls.plain_peers, host, self.ports.peer)
    }
}

/// An etcd member as a static pod.
#[derive(Clone, Debug)]
pub struct EtcdPodConfig {
    /// The member.
    pub etcd: EtcdConfig,
    pub image: String,
    /// Requests and limits. A missing request defaults to kubeadm's (100m, 100Mi).
    pub resources: Resources,
    /// Number of the attempt to start this member, if an earlier one failed. The kubelet derives a
    /// static pod's UID from its manifest and tracks the crash back-off per UID, so a changed
    /// manifest starts immediately instead of up to five minutes later.
    pub attempt: Option<u32>,
}

/// `--initial-cluster-state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterState {
    /// The listed members bootstrap a new cluster.
    New,
    /// The cluster is running, and this member has been added to it.
    Existing,
}

/// Certificate and key files as absolute paths on the host; the pod sees them at the same paths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdPkiPaths {
    /// `--cert-file`.
    pub server_cert: PathBuf,
    /// `--key-file`.
    pub server_key: PathBuf,
    /// `--trusted-ca-file`.
    pub trusted_ca: PathBuf,
    /// `--peer-cert-file`.
    pub peer_cert: PathBuf,
    /// `--peer-key-file`.
    pub peer_key: PathBuf,
    /// `--peer-trusted-ca-file`.
    pub peer_trusted_ca: PathBuf,
}

/// The ports of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EtcdPorts {
    pub client: u16,
    pub peer: u16,
    /// Metrics and health on loopback, without TLS.
    pub metrics: u16,
}

impl Default for EtcdPorts {
    fn default() -> Self {
        Self {
            client: 2379,
            peer: 2380,
            metrics: 2381,
        }
    }
}

/// Why a member can't be rendered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RenderError {
    /// A path is relative or contains characters that a flag can't carry.
    #[error("--{flag}: {found:?} is not an absolute path of printable characters")]
    Path {
        flag: String,
        /// The path.
        found: String,
    },
    /// The member is not listed in the initial cluster.
    #[error("--initial-cluster does not list {name}={url}; found {found:?}")]
    NotListed {
        /// The member.
        name: NodeName,
        /// Its peer URL.
        url: String,
        /// The list.
        found: String,
    },
    /// Two members have the same URL.
    #[error("--initial-cluster lists {url} twice, for {first} and {second}")]
    DuplicateUrl {
        url: String,
        /// The first member.
        first: String,
        second: String,
    },
    /// A joining member lists no other member.
    #[error("{name} joins an existing cluster but --initial-cluster lists no other member")]
    ExistingAlone {
        /// The member.
        name: NodeName,
    },
    /// An extra argument that etcd would reject, or that would end flag parsing.
    #[error("--{name} is not a flag of etcd {version}{hint}")]
    UnknownFlag {
        name: String,
        /// The release.
        version: EtcdVersion,
        /// What to write instead, if there is a similar flag.
        hint: String,
    },
    /// An experimental flag together with its newer spelling or its feature gate.
    #[error("--{old} and --{new} set the same, and etcd exits when it gets both; remove --{old}")]
    BothSpellings {
        /// The experimental flag.
        old: String,
        /// The flag that replaces it.
        new: String,
    },
    /// A release that is newer than the supported ones.
    #[error("{0}, so its flags are not known; upgrade etcdha")]
    UnknownRelease(String),
    /// A value with a line break or another control character.
    #[error("--{name}: {value:?} holds a control character")]
    Value {
        /// The flag.
        name: String,
        value: String,
    },
    /// There is no URL that the kubelet can probe.
    #[error(
        "--listen-metrics-urls={found} has no http URL: the kubelet's probes carry no client \
         certificate; expected for example http://127.0.0.1:2381"
    )]
    NoProbeUrl {
        /// The value.
        found: String,
    },
    /// The image's release differs from the one that the flags are rendered for.
    #[error("image {image} is etcd {tagged}, but version is {version}")]
    ImageVersion {
        image: String,
        /// The release in the image's tag.
        tagged: EtcdVersion,
        /// The configured release.
        version: EtcdVersion,
    },
}
