//! The kernel's state, in a form that both data planes share.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use etcdha_model::{Forward, RealServer, ServiceKey, Settings};

/// The part of the kernel's state that concerns the front end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KernelState {
    /// Virtual services.
    pub services: BTreeMap<ServiceKey, KernelService>,
    /// Routes in the table `local` to the addresses we asked about.
    pub routes: BTreeMap<IpAddr, VipRoute>,
    /// The requested sysctls by name, without those that the kernel does not have.
    pub sysctls: BTreeMap<String, String>,
    /// Services whose traffic through this node gets this node's address as its source.
    pub remote: BTreeSet<ServiceKey>,
    /// Services whose connections from this node are masqueraded.
    pub masqueraded: BTreeSet<ServiceKey>,
    /// With IPVS: services for which our nftables table is wrong. Either it still balances them
    /// itself, as after a switch of data planes, and sees their packets first; or its rules for
    /// remote clients are damaged.
    pub stale: BTreeSet<ServiceKey>,
}

/// A virtual service in the kernel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KernelService {
    /// How it balances, or `None` if it was configured in a way that [`Settings`] can't represent.
    pub settings: Option<Settings>,
    /// Its real servers.
    pub servers: BTreeMap<SocketAddr, KernelServer>,
    /// Its traffic counters.
    pub counters: Counters,
}

/// A real server in the kernel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KernelServer {
    /// Its share of new connections.
    pub weight: u32,
    /// The forwarding method, or `None` if we do not use that method or the server has connection
    /// limits, which we never set.
    pub forward: Option<Forward>,
    /// Connections that are established.
    pub active: u32,
    /// Connections that are opening or closing.
    pub inactive: u32,
    /// Its traffic counters.
    pub counters: Counters,
}

/// Traffic since a service or server was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    pub connections: u64,
    /// Bytes from clients.
    pub bytes_in: u64,
    /// Bytes to clients.
    pub bytes_out: u64,
}

/// A route in the table `local`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VipRoute {
    /// The source address that connections of this node get.
    pub source: Option<IpAddr>,
    /// Who made it.
    pub owner: RouteOwner,
}

/// Who made a route in the table `local`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RouteOwner {
    /// We did, on the loopback link.
    Us,
    /// The kernel: the address is one of this node's, on that link.
    Address(String),
    /// Somebody else, on that link.
    Other(String),
}

impl KernelServer {
    /// A newly added server, without traffic.
    pub(crate) fn new(server: RealServer) -> Self {
        Self {
            weight: server.weight,
            forward: Some(server.forward),
            ..Self::default()
        }
    }

    /// Whether weight and forwarding method match those of `server`.
    pub(crate) fn matches(&self, server: RealServer) -> bool {
        self.weight == server.weight && self.forward == Some(server.forward)
    }
}

impl KernelService {
    /// Whether there is a server that accepts new connections.
    pub(crate) fn is_usable(&self) -> bool {
        self.servers.values().any(|server| server.weight > 0)
    }
}
