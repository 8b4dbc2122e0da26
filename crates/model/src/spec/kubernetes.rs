//! The Kubernetes settings that kubeadm's files need besides etcd.

use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::components::{ComponentFile, ComponentSpec, ExtraVolume};
use super::etcd::ExtraArg;
use super::upgrade::UpgradeSpec;
use crate::{Endpoint, Host, KubernetesVersion, Subnets};

/// Port of kube-apiserver that kubeadm sets.
pub(super) const APISERVER_PORT: u16 = 6443;

/// kubeadm's default service subnet.
const SERVICE_SUBNET: &str = "10.96.0.0/12";

/// The apiservers in front of this etcd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(deny_unknown_fields, default)]
pub struct ApiserverSpec {
    /// Port each of them listens on.
    #[schemars(range(min = 1))]
    pub port: u16,
    /// The one address under which every node reaches an apiserver, `HOST:PORT`: kubeadm's
    /// controlPlaneEndpoint. Default: frontend.vip and frontend.port.
    #[schemars(with = "Option<String>")]
    pub control_plane_endpoint: Option<Endpoint>,
    /// DNS names and addresses in the apiservers' certificate beyond the control plane nodes' own,
    /// the virtual address and the endpoint.
    #[serde(rename = "certSANs")]
    pub cert_sans: Vec<String>,
    /// More flags of kube-apiserver, in order; one of the same name overrides kubeadm's.
    pub extra_args: Vec<ExtraArg>,
    /// Paths of each master that its pod mounts.
    pub extra_volumes: Vec<ExtraVolume>,
    /// Files that are copied to each master. It restarts when one of them changes.
    pub files: Vec<ComponentFile>,
    /// Whether Secrets are encrypted in etcd, with a key that only the masters have. It can't be switched
    /// off again.
    pub encrypt_secrets: bool,
}

impl Default for ApiserverSpec {
    fn default() -> Self {
        Self {
            port: APISERVER_PORT,
            control_plane_endpoint: None,
            cert_sans: Vec::new(),
            extra_args: Vec::new(),
            extra_volumes: Vec::new(),
            files: Vec::new(),
            encrypt_secrets: false,
        }
    }
}

impl ApiserverSpec {
    /// The flag that names the encryption configuration.
    pub const ENCRYPTION_FLAG: &str = "encryption-provider-config";
    /// The name of the configuration that `encrypt_secrets` stands for, among the certificates.
    pub const ENCRYPTION_FILE: &str = "encryption.yaml";

    /// Returns the settings that every component of the control plane has.
    pub fn settings(&self) -> ComponentSpec {
        ComponentSpec {
            extra_args: self.extra_args.clone(),
            extra_volumes: self.extra_volumes.clone(),
            files: self.files.clone(),
        }
    }

    /// Replaces those settings.
    pub fn set_settings(&mut self, settings: ComponentSpec) {
        self.extra_args = settings.extra_args;
        self.extra_volumes = settings.extra_volumes;
        self.files = settings.files;
    }

    /// Returns the control plane endpoint: the declared one, or else the virtual address with
    /// `port`, which defaults to the apiservers' port.
    pub fn endpoint(&self, vip: Option<IpAddr>, port: Option<u16>) -> Option<Endpoint> {
        let virtual_endpoint = |ip| Endpoint {
            host: Host::Ip(ip),
            port: port.unwrap_or(self.port),
        };
        let declared = self.control_plane_endpoint.clone();
        declared.or_else(|| vip.map(virtual_endpoint))
    }
}

/// The release of Kubernetes and how kubeadm sets it up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(deny_unknown_fields)]
pub struct KubernetesSpec {
    /// The release to run, such as `v1.31.2`. If it is newer, etcdha apply upgrades the cluster.
    #[schemars(
        with = "Option<String>",
        regex(pattern = r"^v?1\.[0-9]+\.[0-9]+([-+].+)?$")
    )]
    pub version: Option<KubernetesVersion>,
    /// Where the control plane's images come from. Default: kubeadm's own registry.
    pub image_repository: Option<String>,
    /// How kube-proxy forwards to services. Default: kube-proxy's own choice.
    pub proxy_mode: Option<ProxyMode>,
    /// How the nodes are upgraded.
    #[schemars(default)]
    pub upgrade: UpgradeSpec,
}

/// Your own settings for kubeadm.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct KubeadmSpec {
    /// A configuration file of kubeadm, to which etcdha apply adds its fields. Relative to the
    /// cluster file.
    pub config: Option<PathBuf>,
}

/// How kube-proxy forwards to services.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ProxyMode {
    /// Packet filter rules.
    Iptables,
    /// The kernel's load balancer.
    Ipvs,
    /// nftables, from Kubernetes 1.29 on.
    Nftables,
}

impl ProxyMode {
    /// All, in the order in which they are offered.
    pub const ALL: [Self; 3] = [Self::Iptables, Self::Ipvs, Self::Nftables];

    /// The name in files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Iptables => "iptables",
            Self::Ipvs => "ipvs",
            Self::Nftables => "nftables",
        }
    }
}

/// The networks inside the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(deny_unknown_fields, default)]
pub struct NetworkingSpec {
    /// Addresses of services: one network, or one of each family, separated by a comma.
    #[schemars(with = "String")]
    pub service_subnet: Subnets,
    /// Addresses of pods, where the controller manager hands them out to nodes.
    #[schemars(with = "Option<String>")]
    pub pod_subnet: Option<Subnets>,
    /// The domain of services' names.
    pub dns_domain: String,
}

impl Default for NetworkingSpec {
    fn default() -> Self {
        Self {
            // The constant is a valid network.
            service_subnet: SERVICE_SUBNET
                .parse()
                .unwrap_or_else(|_| unreachable!("{SERVICE_SUBNET} is a network")),
            pod_subnet: None,
            dns_domain: "cluster.local".to_owned(),
        }
    }
}
