//! Compares a front end's kernel state with its desired state.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use etcdha_balancer::dataplane::plan::conflicts;
use etcdha_balancer::dataplane::{Counters, DataPlaneError, KernelService};
use etcdha_model::{Frontend, NodeName, PlaneChoice, Scheduler, ServiceKey, VirtualService};

use super::drains::ServerOverrides;
use super::setup::{FrontendError, KernelChange, compare};

/// A front end as the kernel has it.
#[derive(Clone, Debug)]
pub struct Status {
    /// The data plane.
    pub plane: PlaneChoice,
    /// Every declared service.
    pub services: Vec<ServiceStatus>,
    /// The operations needed to bring the kernel in sync.
    pub missing: Vec<String>,
    /// One message for each virtual address that is also assigned to a link of this node.
    pub vip_conflicts: Vec<String>,
    /// How many virtual services others have in the same table.
    pub others: usize,
}

/// A service as the kernel has it.
#[derive(Clone, Debug)]
pub struct ServiceStatus {
    /// Its virtual address and port.
    pub key: ServiceKey,
    /// How it should balance.
    pub scheduler: Scheduler,
    /// Its servers, declared or not.
    pub servers: Vec<ServerRow>,
}

/// A server as the kernel has it.
#[derive(Clone, Debug)]
pub struct ServerRow {
    /// Where it listens.
    pub address: SocketAddr,
    /// Its host's name, if the configuration has it.
    pub name: Option<NodeName>,
    /// What the kernel does with it.
    pub state: ServerState,
    /// True if it was drained by hand.
    pub is_drained: bool,
    /// Its weight in the kernel.
    pub weight: Option<u32>,
    /// Established connections, and those that are opening or closing. IPVS only.
    pub connections: Option<(u32, u32)>,
    /// Traffic counters. IPVS only.
    pub counters: Option<Counters>,
}

/// What the kernel does with a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerState {
    /// It gets connections.
    InUse,
    /// It keeps its connections and gets no new ones.
    Draining,
    /// It is declared, but not in the kernel.
    Out,
    /// It is in the kernel, but not declared.
    Undeclared,
}

impl ServerState {
    /// The name used in tables and JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::InUse => "in use",
            Self::Draining => "draining",
            Self::Out => "out",
            Self::Undeclared => "stranger",
        }
    }
}

impl ServiceStatus {
    /// How many servers get connections.
    pub fn in_use(&self) -> usize {
        self.servers
            .iter()
            .filter(|it| it.state == ServerState::InUse)
            .count()
    }
}

/// Reads the kernel state, taking drains and the controller's weights into account.
///
/// # Errors
/// If the kernel can't be queried, or the front end is not usable on this node.
pub fn read_status(
    frontend: &Frontend,
    expected: &ServerOverrides,
) -> Result<Status, FrontendError> {
    let change = compare(frontend, expected)?;
    let services = frontend.services.values();
    let services = services.map(|service| {
        let mut status = service_status(service, &change, expected);
        for server in &mut status.servers {
            server.name = frontend.names.get(&server.address.ip()).cloned();
        }
        status
    });
    let vip_conflicts = conflicts(&change.desired, &change.kernel).into_iter();
    let vip_conflicts = vip_conflicts.map(|(vip, link)| DataPlaneError::VipIsAddress { vip, link });
    let others = change.kernel.services.keys();
    Ok(Status {
        plane: change.plane,
        services: services.collect(),
        missing: change.operations.iter().map(ToString::to_string).collect(),
        vip_conflicts: vip_conflicts.map(|it| it.to_string()).collect(),
        others: others
            .filter(|key| !frontend.services.contains_key(key))
            .count(),
    })
}

fn service_status(
    service: &VirtualService,
    change: &KernelChange,
    expected: &ServerOverrides,
) -> ServiceStatus {
    let nothing = KernelService::default();
    let in_kernel = change.kernel.services.get(&service.key).unwrap_or(&nothing);
    let has_stats = change.plane == PlaneChoice::Ipvs;
    let mut rows = BTreeMap::new();
    for address in service.servers.keys().chain(in_kernel.servers.keys()) {
        let kernel = in_kernel.servers.get(address);
        let state = match kernel {
            None => ServerState::Out,
            Some(_) if !service.servers.contains_key(address) => ServerState::Undeclared,
            Some(kernel) if kernel.weight == 0 => ServerState::Draining,
            Some(_) => ServerState::InUse,
        };
        let stats = kernel.filter(|_| has_stats);
        let row = ServerRow {
            address: *address,
            name: None,
            state,
            is_drained: expected.drains.contains(*address),
            weight: kernel.map(|kernel| kernel.weight),
            connections: stats.map(|kernel| (kernel.active, kernel.inactive)),
            counters: stats.map(|kernel| kernel.counters),
        };
        rows.insert(*address, row);
    }
    ServiceStatus {
        key: service.key,
        scheduler: service.settings.scheduler,
        servers: rows.into_values().collect(),
    }
}
