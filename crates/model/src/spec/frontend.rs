//! The front end's configuration: its section of the cluster file, and the per-node settings.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;

use super::cluster::ClusterSpec;
use super::diagnostic::Diagnostic;
use super::proxy::ProxySpec;
use crate::{
    Forward, Host, KubernetesVersion, NodeName, PlaneChoice, RealServer, Scheduler, ServiceKey,
    Settings, Subnets, VirtualService,
};

/// The suggested virtual address. It is link-local (RFC 3927), so it is never routed and is in no
/// service, pod or node network. It avoids the link-local ranges that are in use: the lower half
/// (OVN-Kubernetes masquerades with 169.254.0.0/17, Calico's gateway is 169.254.1.1, the DNS caches
/// of Kubernetes and kubespray are at 169.254.20.10 and 169.254.25.10) and 169.254.160.0/19 (cloud
/// metadata and related services).
pub const DEFAULT_VIP: Ipv4Addr = Ipv4Addr::new(169, 254, 247, 1);
/// The suggested IPv6 virtual address, in a unique local network (RFC 4193) that spells `etcdha`.
pub const DEFAULT_VIP6: Ipv6Addr = Ipv6Addr::new(0xfd65, 0x7463, 0x6468, 0x6100, 0, 0, 0, 1);

/// The readiness endpoint to use if no Kubernetes version is declared.
const READINESS_PATH: &str = "/readyz";

/// The virtual address in front of the apiservers, as the cluster file has it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(deny_unknown_fields, default)]
pub struct FrontendSpec {
    /// The virtual address.
    pub vip: Option<IpAddr>,
    /// A virtual address of the other family, where the cluster has two.
    pub second_vip: Option<IpAddr>,
    /// The virtual port. Default: the apiservers' own.
    #[schemars(range(min = 1))]
    pub port: Option<u16>,
    /// Which kernel load balancer to use.
    pub plane: PlaneChoice,
    /// How connections are distributed. nftables has round robin, and picks at random for all
    /// others.
    pub scheduler: Scheduler,
    /// Whether nodes also balance traffic that they forward for others.
    pub serve_remote: bool,
    /// Status codes of /readyz that count as healthy besides 200, such as 401 if the apiservers
    /// refuse anonymous requests.
    #[schemars(inner(range(min = 100, max = 599)))]
    pub accept: Vec<u16>,
    /// Whether to refuse connections while no apiserver is ready, rather than try all of them.
    /// haproxy and keepalived always refuse.
    pub fail_closed: bool,
    /// Settings for haproxy, keepalived or nginx, such as an address for clients outside the cluster.
    pub proxy: ProxySpec,
}

/// A node's load balancing and health check settings: the file of kind `Frontend`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frontend {
    /// Which kernel load balancer to use.
    pub plane: PlaneChoice,
    /// Virtual services with all their servers.
    pub services: BTreeMap<ServiceKey, VirtualService>,
    /// The servers' host names, for display.
    pub names: BTreeMap<IpAddr, NodeName>,
    /// Health check settings.
    pub probe: Probe,
    /// How long a server that is not ready keeps its connections.
    pub drain: Duration,
    /// True to refuse connections when no server is usable, rather than to try all of them.
    pub fail_closed: bool,
    /// True to also balance traffic that this node forwards for others.
    pub serve_remote: bool,
    /// The service and pod networks, which must not contain a virtual address.
    pub networks: Vec<Subnets>,
}

/// Health check settings for the servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    /// The HTTP path to request.
    pub path: String,
    /// Time between probes.
    pub interval: Duration,
    /// Total timeout for connection, handshake and response. Connecting may take a quarter of it.
    pub timeout: Duration,
    /// Consecutive failures after which a server is unhealthy.
    pub fall: u32,
    /// Status codes that count as healthy besides 200 to 399.
    pub accept: Vec<u16>,
    /// TLS settings.
    pub trust: ProbeTrust,
}

/// TLS settings of a probe: server verification and client identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeTrust {
    /// CA certificates that verify the servers.
    pub ca: PathBuf,
    /// The name or address expected in their certificates. Default: each server's own address.
    pub server_name: Option<Host>,
    /// Client certificate and key, for servers that reject anonymous requests.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// True to skip certificate verification.
    pub insecure: bool,
}

/// A front end configuration that passed validation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckedFrontend {
    /// What was declared, defaults filled in.
    pub frontend: Frontend,
    /// Warnings from validation.
    pub warnings: Vec<Diagnostic>,
}

impl Probe {
    /// True if this status code means that the server is ready.
    pub fn is_healthy(&self, status: u16) -> bool {
        (200..400).contains(&status) || self.accept.contains(&status)
    }
}

impl Default for Probe {
    fn default() -> Self {
        Self {
            path: READINESS_PATH.to_owned(),
            interval: Duration::from_secs(1),
            timeout: Duration::from_secs(1),
            fall: 2,
            accept: Vec::new(),
            trust: ProbeTrust::default(),
        }
    }
}

impl Default for ProbeTrust {
    fn default() -> Self {
        Self {
            ca: PathBuf::from("/etc/kubernetes/pki/ca.crt"),
            server_name: None,
            identity: None,
            insecure: false,
        }
    }
}

impl Default for Frontend {
    fn default() -> Self {
        Self {
            plane: PlaneChoice::default(),
            services: BTreeMap::new(),
            names: BTreeMap::new(),
            probe: Probe::default(),
            drain: Duration::from_secs(60),
            fail_closed: false,
            serve_remote: false,
            networks: Vec::new(),
        }
    }
}

impl ClusterSpec {
    /// Derives every node's front end. It has no services without a virtual address or a control
    /// plane.
    pub fn node_frontend(&self) -> Frontend {
        let spec = &self.frontend;
        let vips = spec.vip.into_iter().chain(spec.second_vip);
        let services = vips.map(|vip| {
            let port = spec.port.unwrap_or(self.apiserver.port);
            let key = ServiceKey { vip, port };
            (key, self.virtual_service(key))
        });
        let services = services.filter(|(_, service)| !service.servers.is_empty());
        let networking = &self.networking;
        let networks = [
            Some(&networking.service_subnet),
            networking.pod_subnet.as_ref(),
        ];
        let endpoint = self.apiserver.control_plane_endpoint.as_ref();
        let mut frontend = Frontend {
            plane: spec.plane,
            services: services.collect(),
            serve_remote: spec.serve_remote,
            fail_closed: spec.fail_closed,
            networks: networks.into_iter().flatten().cloned().collect(),
            ..Frontend::default()
        };
        frontend.names = self.names_of(&frontend);
        self.readiness_path().clone_into(&mut frontend.probe.path);
        frontend.probe.accept.clone_from(&spec.accept);
        // Every apiserver's certificate includes the endpoint.
        frontend.probe.trust.server_name = endpoint.map(|endpoint| endpoint.host.clone());
        frontend
    }

    /// Declares the settings of a node's front end, as far as a cluster file has them.
    pub fn adopt_frontend(&mut self, node: &Frontend) {
        let mut services: Vec<_> = node.services.values().collect();
        let is_ipv4 = self.members.first().is_some_and(|it| it.address.is_ipv4());
        services.sort_by_key(|it| it.key.vip.is_ipv4() != is_ipv4);
        let Some(first) = services.first() else {
            return;
        };
        let mut addresses = services.iter().map(|it| it.key.vip);
        self.frontend = FrontendSpec {
            vip: Some(first.key.vip),
            second_vip: addresses.find(|it| it.is_ipv4() != first.key.vip.is_ipv4()),
            port: Some(first.key.port).filter(|it| *it != self.apiserver.port),
            plane: node.plane,
            scheduler: first.settings.scheduler,
            serve_remote: node.serve_remote,
            accept: node.probe.accept.clone(),
            fail_closed: node.fail_closed,
            proxy: std::mem::take(&mut self.frontend.proxy),
        };
    }

    /// The apiservers' readiness endpoint for the declared Kubernetes version.
    pub fn readiness_path(&self) -> &'static str {
        let version = self.kubernetes.version.as_ref();
        version.map_or(READINESS_PATH, KubernetesVersion::readiness_path)
    }

    /// The names of the servers' hosts.
    fn names_of(&self, frontend: &Frontend) -> BTreeMap<IpAddr, NodeName> {
        let services = frontend.services.values();
        let servers = services.flat_map(|it| it.servers.keys().map(SocketAddr::ip));
        let named = servers.filter_map(|ip| {
            let mut nodes = self.control_planes();
            let node = nodes.find(|node| node.addresses().any(|it| it == ip))?;
            Some((ip, node.name.clone()))
        });
        named.collect()
    }

    /// Builds the service for `key` from the control plane addresses of the same address family.
    fn virtual_service(&self, key: ServiceKey) -> VirtualService {
        let server = RealServer {
            weight: 1,
            forward: Forward::Masquerade,
        };
        let addresses = self.control_planes().filter_map(|node| {
            let mut addresses = node.addresses();
            addresses.find(|ip| ip.is_ipv4() == key.vip.is_ipv4())
        });
        let servers = addresses.map(|ip| (SocketAddr::new(ip, self.apiserver.port), server));
        VirtualService {
            key,
            settings: Settings {
                scheduler: self.frontend.scheduler,
                ..Settings::default()
            },
            servers: servers.collect(),
        }
    }
}
