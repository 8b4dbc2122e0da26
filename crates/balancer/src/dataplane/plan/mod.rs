//! Plans the ordered operations that take the kernel from its current state to the desired one.
//!
//! Invariants, each checked by a property test: the operations reach the desired state from any
//! state; there are none if the states are equal; they touch nothing that is not ours; and a
//! service that has a usable server before and after also has one at every point in between.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use etcdha_model::{RealServer, ServiceKey, Settings, VirtualService};

use super::state::{KernelServer, KernelService, KernelState, RouteOwner, VipRoute};

/// The desired state of the kernel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DesiredState {
    /// Virtual services, reduced to what the data plane supports.
    pub services: BTreeMap<ServiceKey, VirtualService>,
    /// The source address for connections of this node to each virtual address.
    pub sources: BTreeMap<IpAddr, IpAddr>,
    /// Sysctls by name.
    pub sysctls: BTreeMap<String, String>,
    /// Services that remote clients reach through this node.
    pub remote: BTreeSet<ServiceKey>,
    /// Services whose servers need different source addresses, since a route provides only one.
    pub masqueraded: BTreeSet<ServiceKey>,
}

/// One change in the kernel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    SetSysctl {
        /// Its name, as sysctl(8) has it.
        name: String,
        /// The new value.
        value: String,
    },
    /// Creates a virtual service without servers.
    AddService {
        /// Its address and port.
        key: ServiceKey,
        /// How it balances.
        settings: Settings,
    },
    /// Changes how a virtual service balances.
    SetService {
        /// The service.
        key: ServiceKey,
        /// How it balances from now on.
        settings: Settings,
    },
    /// Deletes a virtual service and its servers.
    DeleteService {
        /// The service.
        key: ServiceKey,
    },
    /// Adds a real server.
    AddServer {
        /// The service.
        key: ServiceKey,
        /// Where it listens.
        address: SocketAddr,
        /// Its weight and forwarding method.
        server: RealServer,
    },
    /// Changes a real server.
    SetServer {
        /// The service.
        key: ServiceKey,
        /// Where it listens.
        address: SocketAddr,
        /// Its new weight and forwarding method.
        server: RealServer,
    },
    /// Deletes a real server; its connections are reset.
    DeleteServer {
        /// The service.
        key: ServiceKey,
        /// Where it listens.
        address: SocketAddr,
    },
    /// Rebuilds our nftables table, which is stale for services that IPVS balances.
    RebuildTable {
        /// The services.
        keys: BTreeSet<ServiceKey>,
    },
    /// Masquerades the traffic of remote clients to exactly these services.
    SetRemote {
        /// The services; an empty set removes the rules.
        keys: BTreeSet<ServiceKey>,
    },
    /// Masquerades this node's own connections to exactly these services, so that they get the
    /// source address of the route to their server.
    SetMasquerade {
        /// The services; an empty set removes the rules.
        keys: BTreeSet<ServiceKey>,
    },
    /// Makes a virtual address reachable from this node, replacing any existing route.
    SetRoute {
        /// The virtual address.
        vip: IpAddr,
        /// The source address that connections get.
        source: IpAddr,
    },
    /// Deletes the route to a virtual address.
    DeleteRoute {
        /// The virtual address.
        vip: IpAddr,
    },
}

/// Plans the operations from the current state to the desired one. Services in `owned` that are no
/// longer desired are deleted.
pub fn plan(
    desired: &DesiredState,
    kernel: &KernelState,
    owned: &BTreeSet<ServiceKey>,
) -> Vec<Operation> {
    let mut operations = sysctls(desired, kernel);
    for (key, service) in &desired.services {
        match kernel.services.get(key) {
            None => add_service(service, &mut operations),
            Some(existing) => change_service(service, existing, &mut operations),
        }
    }
    if !kernel.stale.is_empty() && !desired.services.is_empty() {
        let keys = kernel.stale.clone();
        operations.push(Operation::RebuildTable { keys });
    }
    if kernel.remote != desired.remote {
        let keys = desired.remote.clone();
        operations.push(Operation::SetRemote { keys });
    }
    if kernel.masqueraded != desired.masqueraded {
        let keys = desired.masqueraded.clone();
        operations.push(Operation::SetMasquerade { keys });
    }
    // Routes follow services: with a route but no service, connections would be refused.
    operations.extend(desired.sources.iter().filter_map(|(vip, source)| {
        let (vip, source) = (*vip, *source);
        let existing_route = kernel.routes.get(&vip);
        let is_correct =
            existing_route.is_some_and(|route| route.is_ours() && route.source == Some(source));
        let blocked = existing_route.is_some_and(VipRoute::is_address);
        (!is_correct && !blocked).then_some(Operation::SetRoute { vip, source })
    }));
    remove(desired, kernel, owned, &mut operations);
    operations
}

/// Virtual addresses that can't be ours because a link of this node has them, with that link.
pub fn conflicts(desired: &DesiredState, kernel: &KernelState) -> Vec<(IpAddr, String)> {
    let vips = desired.sources.keys();
    let conflicts = vips.filter_map(|vip| match &kernel.routes.get(vip)?.owner {
        RouteOwner::Address(link) => Some((*vip, link.clone())),
        RouteOwner::Us | RouteOwner::Other(_) => None,
    });
    conflicts.collect()
}

fn sysctls(desired: &DesiredState, kernel: &KernelState) -> Vec<Operation> {
    let wrong = desired.sysctls.iter();
    let wrong = wrong.filter(|(name, value)| kernel.sysctls.get(*name) != Some(value));
    let set = wrong.map(|(name, value)| Operation::SetSysctl {
        name: name.clone(),
        value: value.clone(),
    });
    set.collect()
}

fn add_service(service: &VirtualService, operations: &mut Vec<Operation>) {
    let (key, settings) = (service.key, service.settings);
    operations.push(Operation::AddService { key, settings });
    let servers = service.servers.iter();
    operations.extend(servers.map(|(address, server)| Operation::AddServer {
        key,
        address: *address,
        server: *server,
    }));
}

/// Adds servers and sets nonzero weights before draining or deleting any, so that the service stays
/// usable in between.
fn change_service(
    service: &VirtualService,
    existing: &KernelService,
    operations: &mut Vec<Operation>,
) {
    let key = service.key;
    let mut later = Vec::new();
    for (address, server) in &service.servers {
        let (address, server) = (*address, *server);
        let set = Operation::SetServer {
            key,
            address,
            server,
        };
        match existing.servers.get(&address) {
            None => operations.push(Operation::AddServer {
                key,
                address,
                server,
            }),
            Some(current) if current.matches(server) => {}
            Some(_) if server.weight > 0 => operations.push(set),
            Some(_) => later.push(set),
        }
    }
    if existing.settings != Some(service.settings) {
        let settings = service.settings;
        operations.push(Operation::SetService { key, settings });
    }
    operations.append(&mut later);
    let extra_servers = existing.servers.keys();
    let extra_servers = extra_servers.filter(|address| !service.servers.contains_key(address));
    operations.extend(extra_servers.map(|address| Operation::DeleteServer {
        key,
        address: *address,
    }));
}

/// Deletes services before their routes, so that a connection in between is refused immediately.
fn remove(
    desired: &DesiredState,
    kernel: &KernelState,
    owned: &BTreeSet<ServiceKey>,
    operations: &mut Vec<Operation>,
) {
    let gone = owned
        .iter()
        .filter(|key| !desired.services.contains_key(key));
    let gone: Vec<_> = gone.copied().collect();
    for key in gone.iter().filter(|key| kernel.services.contains_key(key)) {
        operations.push(Operation::DeleteService { key: *key });
    }
    let vips: BTreeSet<_> = gone.iter().map(|key| key.vip).collect();
    for vip in vips {
        let ours = kernel.routes.get(&vip).is_some_and(VipRoute::is_ours);
        if ours && !desired.sources.contains_key(&vip) {
            operations.push(Operation::DeleteRoute { vip });
        }
    }
}

impl VipRoute {
    /// True for a route that we made.
    pub fn is_ours(&self) -> bool {
        self.owner == RouteOwner::Us
    }

    fn is_address(&self) -> bool {
        matches!(self.owner, RouteOwner::Address(_))
    }
}

impl KernelState {
    /// Updates this state as the kernel would for `operation`.
    pub(crate) fn apply(&mut self, operation: &Operation) {
        match operation {
            Operation::SetSysctl { name, value } => {
                self.sysctls.insert(name.clone(), value.clone());
            }
            Operation::AddService { key, settings } => {
                let service = KernelService {
                    settings: Some(*settings),
                    ..KernelService::default()
                };
                self.services.insert(*key, service);
            }
            Operation::SetService { key, settings } => {
                if let Some(service) = self.services.get_mut(key) {
                    service.settings = Some(*settings);
                }
            }
            Operation::DeleteService { key } => {
                self.services.remove(key);
            }
            Operation::AddServer {
                key,
                address,
                server,
            } => {
                if let Some(service) = self.services.get_mut(key) {
                    service.servers.insert(*address, KernelServer::new(*server));
                }
            }
            Operation::SetServer {
                key,
                address,
                server,
            } => {
                let service = self.services.get_mut(key);
                if let Some(existing) = service.and_then(|it| it.servers.get_mut(address)) {
                    existing.weight = server.weight;
                    existing.forward = Some(server.forward);
                }
            }
            Operation::DeleteServer { key, address } => {
                if let Some(service) = self.services.get_mut(key) {
                    service.servers.remove(address);
                }
            }
            Operation::RebuildTable { keys } => self.stale.retain(|key| !keys.contains(key)),
            Operation::SetRemote { keys } => self.remote.clone_from(keys),
            Operation::SetMasquerade { keys } => self.masqueraded.clone_from(keys),
            Operation::SetRoute { vip, source } => {
                let route = VipRoute {
                    source: Some(*source),
                    owner: RouteOwner::Us,
                };
                self.routes.insert(*vip, route);
            }
            Operation::DeleteRoute { vip } => {
                self.routes.remove(vip);
            }
        }
    }
}

impl Operation {
    /// The service that it changes, or `None` for routes, sysctls and table-wide operations.
    pub fn service(&self) -> Option<ServiceKey> {
        match self {
            Self::AddService { key, .. }
            | Self::SetService { key, .. }
            | Self::DeleteService { key }
            | Self::AddServer { key, .. }
            | Self::SetServer { key, .. }
            | Self::DeleteServer { key, .. } => Some(*key),
            Self::SetSysctl { .. }
            | Self::RebuildTable { .. }
            | Self::SetRemote { .. }
            | Self::SetMasquerade { .. }
            | Self::SetRoute { .. }
            | Self::DeleteRoute { .. } => None,
        }
    }
}

impl fmt::Display for Operation {
    /// Formats the operation for the output of a dry run.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SetSysctl { name, value } => write!(f, "set {name} = {value}"),
            Self::AddService { key, settings } => {
                write!(f, "add service {key} {}", settings.scheduler.as_str())
            }
            Self::SetService { key, settings } => {
                write!(f, "set service {key} {}", settings.scheduler.as_str())
            }
            Self::DeleteService { key } => write!(f, "delete service {key}"),
            Self::AddServer {
                key,
                address,
                server,
            } => write!(
                f,
                "add server {address} to {key}, weight {}, {}",
                server.weight,
                server.forward.as_str()
            ),
            Self::SetServer {
                key,
                address,
                server,
            } => write!(
                f,
                "set server {address} of {key}, weight {}, {}",
                server.weight,
                server.forward.as_str()
            ),
            Self::DeleteServer { key, address } => write!(f, "delete server {address} of {key}"),
            Self::RebuildTable { keys } => {
                write!(f, "rebuild the nftables table, for {}", listed(keys))
            }
            Self::SetRemote { keys } if keys.is_empty() => write!(f, "stop masquerading"),
            Self::SetRemote { keys } => {
                write!(f, "masquerade what others send to {}", listed(keys))
            }
            Self::SetMasquerade { keys } if keys.is_empty() => {
                write!(f, "let connections of this node keep their source")
            }
            Self::SetMasquerade { keys } => write!(
                f,
                "give connections to {} the source address of the route to their server",
                listed(keys)
            ),
            Self::SetRoute { vip, source } => write!(f, "set route local {vip} src {source}"),
            Self::DeleteRoute { vip } => write!(f, "delete route local {vip}"),
        }
    }
}

fn listed(keys: &BTreeSet<ServiceKey>) -> String {
    let keys: Vec<_> = keys.iter().map(ToString::to_string).collect();
    keys.join(" ")
}

#[cfg(test)]
mod tests;
