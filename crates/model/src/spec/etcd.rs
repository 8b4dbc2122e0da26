//! Settings shared by all etcd members.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::{ClientUrl, EtcdUrl, EtcdVersion, Host, PeerUrl};

/// The default etcd release for a new cluster.
const DEFAULT_VERSION: (u64, u64, u64) = (3, 5, 24);

/// The repository of kubeadm's etcd image.
const IMAGE_REPOSITORY: &str = "registry.k8s.io";

/// Settings shared by all etcd members.
#[derive(Clone, Debug, PartialEq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(deny_unknown_fields)]
pub struct EtcdSpec {
    /// The server's release: decides flags and probes. Default: read from the image's tag.
    #[schemars(
        with = "Option<String>",
        regex(pattern = r"^v?3\.([4-9]|[1-9][0-9])\.[0-9]+(-[0-9]+)?$")
    )]
    pub version: EtcdVersion,
    /// Image of the static pod. Default: that of this version in Kubernetes' image repository.
    #[schemars(with = "Option<String>")]
    pub image: String,
    /// Data directory on each host.
    #[schemars(default = "default_data_dir")]
    pub data_dir: PathBuf,
    /// Port of client URLs.
    #[schemars(default = "default_client_port", range(min = 1))]
    pub client_port: u16,
    /// Port of peer URLs.
    #[schemars(default = "default_peer_port", range(min = 1))]
    pub peer_port: u16,
    /// Whether client URLs are https.
    #[schemars(default = "default_tls")]
    pub client_tls: bool,
    /// Whether peer URLs are https.
    #[schemars(default = "default_tls")]
    pub peer_tls: bool,
    /// Port on loopback that serves metrics and health without TLS.
    #[schemars(default = "default_metrics_port", range(min = 1))]
    pub metrics_port: u16,
    /// Token of a new cluster. Default: the cluster's name.
    pub cluster_token: Option<String>,
    /// Largest size of the database, in bytes or as a quantity such as `8Gi`; etcd's own default is
    /// 2 GiB.
    #[schemars(default, schema_with = "quota_schema")]
    pub quota_backend_bytes: Option<u64>,
    /// Transactions between two snapshots of the raft log.
    #[schemars(default = "default_snapshot_count", range(min = 1))]
    pub snapshot_count: u64,
    /// More flags of etcd, in order; one of the same name overrides etcdha's.
    #[schemars(default)]
    pub extra_args: Vec<ExtraArg>,
    /// Requests and limits of the static pod's container.
    #[schemars(default)]
    pub resources: Resources,
    /// Whether the members of an external topology are static pods, each under a kubelet of its
    /// own. Otherwise they are systemd units.
    #[schemars(default)]
    pub static_pod: bool,
    /// The systemd unit of each member in an external topology.
    #[schemars(default)]
    pub service: ServiceSpec,
}

/// A member under systemd. Paths are those on its host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(deny_unknown_fields, default)]
pub struct ServiceSpec {
    /// The unit's file.
    pub unit: PathBuf,
    /// The file with etcd's flags as variables, which the unit names.
    pub environment_file: PathBuf,
    /// The etcd program.
    pub binary: PathBuf,
    /// The user that runs it: reads the keys and owns the data directory.
    pub user: String,
    /// Whether etcdha starts and stops the unit, on this machine and over ssh. Otherwise it asks
    /// you to.
    pub manage: bool,
}

impl Default for ServiceSpec {
    fn default() -> Self {
        Self {
            unit: PathBuf::from("/etc/systemd/system/etcd.service"),
            environment_file: PathBuf::from("/etc/etcd/etcd.env"),
            binary: PathBuf::from("/usr/bin/etcd"),
            user: "etcd".to_owned(),
            manage: true,
        }
    }
}

/// One flag of etcd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExtraArg {
    /// The flag's name, without its dashes.
    #[schemars(regex(pattern = r"^[a-z0-9]([a-z0-9-]*[a-z0-9])?$"))]
    pub name: String,
    /// Its value.
    pub value: String,
}

/// Requests and limits of a container; quantities as Kubernetes writes them, such as `100m`, `1Gi`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Resources {
    /// What the scheduler reserves; an amount left out is kubeadm's: 100m, 100Mi.
    pub requests: ResourceList,
    /// What the kernel enforces.
    pub limits: ResourceList,
}

/// Amounts of processor and memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ResourceList {
    /// Processor time, such as `100m`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu: Option<String>,
    /// Memory, such as `100Mi`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<String>,
}

impl Default for Resources {
    fn default() -> Self {
        Self {
            requests: ResourceList {
                cpu: Some("100m".to_owned()),
                memory: Some("100Mi".to_owned()),
            },
            limits: ResourceList::default(),
        }
    }
}

impl EtcdSpec {
    /// Returns the default settings for a release, as kubeadm would set it up.
    pub fn for_version(version: EtcdVersion) -> Self {
        Self {
            image: Self::default_image(&version),
            version,
            data_dir: default_data_dir(),
            client_port: default_client_port(),
            peer_port: default_peer_port(),
            client_tls: default_tls(),
            peer_tls: default_tls(),
            metrics_port: default_metrics_port(),
            cluster_token: None,
            quota_backend_bytes: None,
            snapshot_count: default_snapshot_count(),
            extra_args: Vec::new(),
            resources: Resources::default(),
            static_pod: false,
            service: ServiceSpec::default(),
        }
    }

    /// True if clients or peers use TLS.
    pub fn has_tls(&self) -> bool {
        self.client_tls || self.peer_tls
    }

    /// The client URL of a member at `host`.
    pub fn client_url(&self, host: Host) -> ClientUrl {
        ClientUrl(EtcdUrl::new(self.client_tls, host, self.client_port))
    }

    /// The peer URL of a member at `host`.
    pub fn peer_url(&self, host: Host) -> PeerUrl {
        PeerUrl(EtcdUrl::new(self.peer_tls, host, self.peer_port))
    }

    /// The image kubeadm uses for a release.
    pub fn default_image(version: &EtcdVersion) -> String {
        Self::image_in(IMAGE_REPOSITORY, version)
    }

    /// The image that kubeadm uses for a release with this `imageRepository`.
    pub fn image_in(repository: &str, version: &EtcdVersion) -> String {
        format!("{repository}/etcd:{version}-0")
    }
}

impl Default for EtcdSpec {
    fn default() -> Self {
        let (major, minor, patch) = DEFAULT_VERSION;
        Self::for_version(EtcdVersion::new(major, minor, patch))
    }
}

fn default_data_dir() -> PathBuf {
    PathBuf::from("/var/lib/etcd")
}

fn default_client_port() -> u16 {
    2379
}

fn default_peer_port() -> u16 {
    2380
}

fn default_tls() -> bool {
    true
}

fn default_metrics_port() -> u16 {
    2381
}

fn default_snapshot_count() -> u64 {
    10_000
}

fn quota_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({
        "type": ["integer", "string", "null"],
        "minimum": 1,
        "pattern": "^[0-9.]+([mkMGTPE]|[KMGTPE]i)?$",
    })
}
