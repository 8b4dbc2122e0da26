//! Derives the settings of a host's proxy from the cluster file.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use etcdha_model::request::FrontEndRequest;
use etcdha_model::{
    ClusterSpec, Host, MemberSpec, NodeName, ProbeTrust, ProxySpec, RefusalId, ServiceKey,
};

/// A name that kubeadm, k3s and kubespray put into every apiserver's certificate. haproxy matches
/// certificates only against DNS names, so an IP address would not work.
const COMMON_NAME: &str = "kubernetes";
/// The highest VRRP priority and the step to the next one. The step is large enough that, with the
/// skew of RFC 5798 section 6.1, two hosts do not take the address simultaneously.
const FIRST_PRIORITY: u8 = 240;
const PRIORITY_STEP: usize = 20;

/// Why no configuration can be generated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SetupError {
    /// There are no apiservers to balance.
    #[error("no member has the role control-plane, so there is no apiserver to balance")]
    NoApiserver,
    /// There is no virtual address.
    #[error("the cluster file has no frontend.vip")]
    NoVip,
    /// The apiserver already uses the proxy's port.
    #[error("{node} runs an apiserver on port {port}, so a proxy there can't listen on it")]
    PortTaken {
        /// The host.
        node: NodeName,
        port: u16,
    },
    /// No other host could reach the virtual address.
    #[error("{0} is link-local or the address that stays inside a node: no other host reaches it")]
    VipInsideNode(IpAddr),
    /// No interface is configured for the virtual address.
    #[error("the cluster file does not say which interface carries {0}")]
    NoInterface(IpAddr),
    /// The host is not a proxy node.
    #[error("{0} is not one of the hosts that balance with a proxy")]
    NotAProxy(NodeName),
    /// The host has no address of the virtual address's family.
    #[error("{node} has no address of {vip}'s family")]
    NoAddress {
        /// The host.
        node: NodeName,
        /// The virtual address.
        vip: IpAddr,
    },
    /// There are too many hosts for distinct priorities.
    #[error("{0} hosts are too many to hold one virtual address")]
    TooMany(usize),
}

impl SetupError {
    /// The stable id of the refusal.
    pub fn id(&self) -> &'static str {
        self.refusal_id().as_str()
    }

    /// The same id as a value.
    pub fn refusal_id(&self) -> RefusalId {
        match self {
            Self::NoApiserver => RefusalId::NoControlPlaneMembers,
            Self::NoVip => RefusalId::NoVip,
            Self::PortTaken { .. } => RefusalId::ProxyPortTaken,
            Self::VipInsideNode(_) => RefusalId::VipInsideNode,
            Self::NoInterface(_) => RefusalId::NoInterface,
            Self::NotAProxy(_) => RefusalId::NotAProxyNode,
            Self::NoAddress { .. } => RefusalId::NoAddressOfFamily,
            Self::TooMany(_) => RefusalId::TooManyProxyNodes,
        }
    }

    /// How to fix it.
    pub fn fix(&self) -> &'static str {
        match self {
            Self::NoApiserver => "declare the control plane nodes under members:",
            Self::NoVip => "set frontend.vip to a free address of the hosts' network",
            Self::PortTaken { .. } => {
                "set frontend.port to another one, such as 8443, and name it in apiserver.controlPlaneEndpoint; \
                 or name other hosts under frontend.proxy.nodes"
            }
            Self::VipInsideNode(_) => {
                static TEXT: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
                    format!(
                        "set frontend.vip to a free address of the hosts' network, or let every \
                     node's kernel balance: {}",
                        FrontEndRequest::Once
                    )
                });
                &TEXT
            }
            Self::NoInterface(_) => "set frontend.proxy.interface, for instance to eth0",
            Self::NotAProxy(_) => "name it under frontend.proxy.nodes, or leave that list out",
            Self::NoAddress { .. } => "give the host one under extraAddresses",
            Self::TooMany(_) => "name fewer under frontend.proxy.nodes; two or three will do",
        }
    }
}

/// An apiserver behind a proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// The host's name.
    pub name: NodeName,
    /// Where the apiserver listens.
    pub address: SocketAddr,
}

/// The settings for haproxy and nginx.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxySetup {
    /// The cluster's name.
    pub cluster: String,
    /// The port clients connect to.
    pub port: u16,
    /// Whether to listen on IPv4 and on IPv6.
    pub families: [bool; 2],
    /// The apiservers, in the order of the file.
    pub servers: Vec<Server>,
    /// A DNS name in every apiserver's certificate.
    pub server_name: String,
    /// The CA that signs the apiservers' certificates.
    pub ca: PathBuf,
    /// The path of the readiness check.
    pub readiness_path: &'static str,
    /// Status codes other than 200 that count as healthy.
    pub accept: Vec<u16>,
    /// The scheduler's name in the kernel.
    pub scheduler: &'static str,
    /// Ports, interface and the like.
    pub proxy: ProxySpec,
}

/// The VRRP settings for one virtual address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VrrpSetup {
    /// The address.
    pub vip: IpAddr,
    /// The interface that carries it.
    pub interface: String,
    /// The virtual router ID.
    pub router_id: u8,
    /// The host's VRRP priority.
    pub priority: u8,
    /// The host's own address of this family.
    pub source: IpAddr,
    /// The other hosts' addresses.
    pub peers: Vec<IpAddr>,
}

/// One virtual service as keepalived writes it into IPVS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LvsSetup {
    /// The virtual address and port.
    pub key: ServiceKey,
    /// The node's own address of this family.
    pub source: IpAddr,
    /// The scheduler's name in the kernel.
    pub scheduler: &'static str,
    /// The apiservers' addresses of this family.
    pub servers: Vec<SocketAddr>,
    /// The host name to send in health checks.
    pub server_name: String,
    /// The path of the readiness check.
    pub readiness_path: &'static str,
    /// Status codes other than 200 that count as healthy.
    pub accept: Vec<u16>,
}

impl ProxySetup {
    /// The settings for `node` to balance with haproxy or nginx.
    ///
    /// # Errors
    /// There are no apiservers, or this node's apiserver uses the port.
    pub fn of(spec: &ClusterSpec, node: &MemberSpec) -> Result<Self, SetupError> {
        let apiserver = spec.apiserver.port;
        let servers = spec.control_planes().map(|member| Server {
            name: member.name.clone(),
            address: SocketAddr::new(member.address, apiserver),
        });
        let servers: Vec<_> = servers.collect();
        if servers.is_empty() {
            return Err(SetupError::NoApiserver);
        }
        let port = port(spec);
        if port == apiserver && servers.iter().any(|server| server.name == node.name) {
            let node = node.name.clone();
            return Err(SetupError::PortTaken { node, port });
        }
        let mut addresses: Vec<_> = vips(spec).collect();
        if addresses.is_empty() {
            addresses = node.addresses().collect();
        }
        Ok(Self {
            cluster: spec.name.clone(),
            port,
            families: [true, false].map(|v4| addresses.iter().any(|ip| ip.is_ipv4() == v4)),
            servers,
            server_name: server_name(spec),
            ca: ProbeTrust::default().ca,
            readiness_path: spec.readiness_path(),
            accept: spec.frontend.accept.clone(),
            scheduler: spec.frontend.scheduler.as_str(),
            proxy: spec.frontend.proxy.clone(),
        })
    }
}

impl VrrpSetup {
    /// The settings for `node` to share the virtual addresses with the other hosts.
    ///
    /// # Errors
    /// There is no reachable virtual address or no interface, or `node` is not a proxy node.
    pub fn of(spec: &ClusterSpec, node: &MemberSpec) -> Result<Vec<Self>, SetupError> {
        let hosts = spec.proxy_nodes();
        let rank = hosts.iter().position(|host| host.name == node.name);
        let rank = rank.ok_or_else(|| SetupError::NotAProxy(node.name.clone()))?;
        if vips(spec).next().is_none() {
            return Err(SetupError::NoVip);
        }
        let priority = priority(rank, hosts.len())?;
        let mut router_id = spec.frontend.proxy.router_id;
        let mut instances = Vec::new();
        for vip in vips(spec) {
            if is_node_local(vip) {
                return Err(SetupError::VipInsideNode(vip));
            }
            let interface = spec.frontend.proxy.interface.clone();
            let peers = hosts.iter().filter(|host| host.name != node.name);
            instances.push(Self {
                vip,
                interface: interface.ok_or(SetupError::NoInterface(vip))?,
                router_id,
                priority,
                source: own_address(node, vip)?,
                peers: peers
                    .map(|host| own_address(host, vip))
                    .collect::<Result<_, _>>()?,
            });
            // Validation of the cluster file ensures that the next ID is valid too.
            router_id = router_id.saturating_add(1);
        }
        Ok(instances)
    }
}

impl LvsSetup {
    /// The settings for `node` to balance in its own kernel, managed by keepalived.
    ///
    /// # Errors
    /// There is no virtual address or no apiserver, or the node has no address of the same family.
    pub fn of(spec: &ClusterSpec, node: &MemberSpec) -> Result<Vec<Self>, SetupError> {
        if vips(spec).next().is_none() {
            return Err(SetupError::NoVip);
        }
        let services = spec.node_frontend().services;
        if services.is_empty() {
            return Err(SetupError::NoApiserver);
        }
        let setups = services.into_values().map(|service| {
            Ok(Self {
                key: service.key,
                source: own_address(node, service.key.vip)?,
                scheduler: service.settings.scheduler.as_str(),
                servers: service.servers.into_keys().collect(),
                server_name: server_name(spec),
                readiness_path: spec.readiness_path(),
                accept: spec.frontend.accept.clone(),
            })
        });
        setups.collect()
    }
}

/// The status codes of a ready server as a list. haproxy and keepalived differ only in the
/// separator.
pub(super) fn healthy_codes(accept: &[u16], separator: &str) -> String {
    let codes = std::iter::once(&200).chain(accept);
    let codes: Vec<_> = codes.map(ToString::to_string).collect();
    codes.join(separator)
}

/// The port clients connect to.
fn port(spec: &ClusterSpec) -> u16 {
    spec.frontend.port.unwrap_or(spec.apiserver.port)
}

fn vips(spec: &ClusterSpec) -> impl Iterator<Item = IpAddr> {
    let frontend = &spec.frontend;
    frontend.vip.into_iter().chain(frontend.second_vip)
}

/// The declared endpoint if it is a name, since kubeadm puts it into every certificate.
fn server_name(spec: &ClusterSpec) -> String {
    match spec.apiserver.control_plane_endpoint.as_ref() {
        Some(endpoint) => match &endpoint.host {
            Host::Dns(name) => name.clone(),
            Host::Ip(_) => COMMON_NAME.to_owned(),
        },
        None => COMMON_NAME.to_owned(),
    }
}

/// True for node-local addresses, which suit the kernel's front end but not VRRP.
fn is_node_local(vip: IpAddr) -> bool {
    match vip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local() || ip == etcdha_model::DEFAULT_VIP6,
    }
}

fn own_address(node: &MemberSpec, vip: IpAddr) -> Result<IpAddr, SetupError> {
    let mut addresses = node.addresses();
    let found = addresses.find(|ip| ip.is_ipv4() == vip.is_ipv4());
    found.ok_or_else(|| SetupError::NoAddress {
        node: node.name.clone(),
        vip,
    })
}

/// A distinct priority for each host; the first host has the highest.
fn priority(rank: usize, hosts: usize) -> Result<u8, SetupError> {
    let step = (usize::from(FIRST_PRIORITY) / hosts.max(1)).min(PRIORITY_STEP);
    let below = u8::try_from(rank.saturating_mul(step)).ok();
    let priority = below.and_then(|below| FIRST_PRIORITY.checked_sub(below));
    let priority = priority.filter(|priority| step > 0 && *priority > 0);
    priority.ok_or(SetupError::TooMany(hosts))
}
