//! What has to change in the kernel so that it holds what is wanted, and in which order.
//!
//! Invariants, each a property test: the operations lead to what is wanted from any state; an equal state gives
//! none; they name nothing that is not ours; and between two states that have a usable server there is
//! none without.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use super::state::{KernelServer, KernelService, KernelState, RouteOwner, VipRoute};
use crate::model::{RealServer, ServiceKey, Settings, VirtualService};

/// What the kernel should hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Virtual services, as the plane can hold them.
    pub services: BTreeMap<ServiceKey, VirtualService>,
    /// The source address for connections of this node to each virtual address.
    pub sources: BTreeMap<IpAddr, IpAddr>,
    /// Kernel settings by name.
    pub sysctls: BTreeMap<String, String>,
    /// Services that others reach through this node.
    pub remote: BTreeSet<ServiceKey>,
    /// Services with servers that this node reaches with different sources: a route gives one only.
    pub masqueraded: BTreeSet<ServiceKey>,
}

/// One change in the kernel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Sets a kernel setting.
    SetSysctl {
        /// Its name, as sysctl(8) has it.
        name: String,
        /// The new value.
        value: String,
    },
    /// Makes a virtual service without servers.
    AddService {
        /// Where.
        key: ServiceKey,
        /// How it balances.
        settings: Settings,
    },
    /// Changes how a virtual service balances.
    SetService {
        /// Which.
        key: ServiceKey,
        /// How it balances from now on.
        settings: Settings,
    },
    /// Takes a virtual service away with its servers.
    DeleteService {
        /// Which.
        key: ServiceKey,
    },
    /// Adds a real server.
    AddServer {
        /// To which service.
        key: ServiceKey,
        /// Where it listens.
        address: SocketAddr,
        /// Its share and how packets get there.
        server: RealServer,
    },
    /// Changes a real server.
    SetServer {
        /// Of which service.
        key: ServiceKey,
        /// Where it listens.
        address: SocketAddr,
        /// Its share and how packets get there, from now on.
        server: RealServer,
    },
    /// Takes a real server away; its connections are reset.
    DeleteServer {
        /// Of which service.
        key: ServiceKey,
        /// Where it listens.
        address: SocketAddr,
    },
    /// Makes our table of nftables anew, which is wrong for services that IPVS balances.
    RenewTable {
        /// The services.
        keys: BTreeSet<ServiceKey>,
    },
    /// Gives traffic through this node, to exactly these services, this node's address as its source.
    SetRemote {
        /// The services; none takes the rules away.
        keys: BTreeSet<ServiceKey>,
    },
    /// Gives this node's own connections, to exactly these services, the source of the way that they take.
    SetMasquerade {
        /// The services; none takes the rules away.
        keys: BTreeSet<ServiceKey>,
    },
    /// Makes a virtual address reachable from this node, in place of a route that is there.
    SetRoute {
        /// The virtual address.
        vip: IpAddr,
        /// The source address that connections get.
        source: IpAddr,
    },
    /// Takes that route away.
    DeleteRoute {
        /// The virtual address.
        vip: IpAddr,
    },
}

/// Plans the way from what is there to what is wanted. `owned` are services that are ours though no longer
/// wanted: those go.
pub fn plan(wanted: &Wanted, kernel: &KernelState, owned: &BTreeSet<ServiceKey>) -> Vec<Operation> {
    let mut operations = sysctls(wanted, kernel);
    for (key, service) in &wanted.services {
        match kernel.services.get(key) {
            None => add_service(service, &mut operations),
            Some(there) => change_service(service, there, &mut operations),
        }
    }
    if !kernel.stale.is_empty() && !wanted.services.is_empty() {
        let keys = kernel.stale.clone();
        operations.push(Operation::RenewTable { keys });
    }
    if kernel.remote != wanted.remote {
        let keys = wanted.remote.clone();
        operations.push(Operation::SetRemote { keys });
    }
    if kernel.masqueraded != wanted.masqueraded {
        let keys = wanted.masqueraded.clone();
        operations.push(Operation::SetMasquerade { keys });
    }
    // A route to a service that is not there yet would answer "refused".
    operations.extend(wanted.sources.iter().filter_map(|(vip, source)| {
        let (vip, source) = (*vip, *source);
        let wanted_there = kernel.routes.get(&vip);
        let right =
            wanted_there.is_some_and(|route| route.is_ours() && route.source == Some(source));
        let blocked = wanted_there.is_some_and(VipRoute::is_address);
        (!right && !blocked).then_some(Operation::SetRoute { vip, source })
    }));
    remove(wanted, kernel, owned, &mut operations);
    operations
}

/// Virtual addresses that can't be ours because a link of this node has them, with that link.
pub fn conflicts(wanted: &Wanted, kernel: &KernelState) -> Vec<(IpAddr, String)> {
    let vips = wanted.sources.keys();
    let conflicts = vips.filter_map(|vip| match &kernel.routes.get(vip)?.owner {
        RouteOwner::Address(link) => Some((*vip, link.clone())),
        RouteOwner::Us | RouteOwner::Other(_) => None,
    });
    conflicts.collect()
}

fn sysctls(wanted: &Wanted, kernel: &KernelState) -> Vec<Operation> {
    let wrong = wanted.sysctls.iter();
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

/// First what adds servers or gives them weight, then the rest: in between at least the servers of both
/// states are usable.
fn change_service(
    service: &VirtualService,
    there: &KernelService,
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
        match there.servers.get(&address) {
            None => operations.push(Operation::AddServer {
                key,
                address,
                server,
            }),
            Some(now) if now.is(server) => {}
            Some(_) if server.weight > 0 => operations.push(set),
            Some(_) => later.push(set),
        }
    }
    if there.settings != Some(service.settings) {
        let settings = service.settings;
        operations.push(Operation::SetService { key, settings });
    }
    operations.append(&mut later);
    let strangers = there.servers.keys();
    let strangers = strangers.filter(|address| !service.servers.contains_key(address));
    operations.extend(strangers.map(|address| Operation::DeleteServer {
        key,
        address: *address,
    }));
}

/// Services before their route: what comes in between is refused at once.
fn remove(
    wanted: &Wanted,
    kernel: &KernelState,
    owned: &BTreeSet<ServiceKey>,
    operations: &mut Vec<Operation>,
) {
    let gone = owned
        .iter()
        .filter(|key| !wanted.services.contains_key(key));
    let gone: Vec<_> = gone.copied().collect();
    for key in gone.iter().filter(|key| kernel.services.contains_key(key)) {
        operations.push(Operation::DeleteService { key: *key });
    }
    let vips: BTreeSet<_> = gone.iter().map(|key| key.vip).collect();
    for vip in vips {
        let ours = kernel.routes.get(&vip).is_some_and(VipRoute::is_ours);
        if ours && !wanted.sources.contains_key(&vip) {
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
    /// What the kernel holds after an operation.
    pub fn apply(&mut self, operation: &Operation) {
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
                if let Some(there) = service.and_then(|it| it.servers.get_mut(address)) {
                    there.weight = server.weight;
                    there.forward = Some(server.forward);
                }
            }
            Operation::DeleteServer { key, address } => {
                if let Some(service) = self.services.get_mut(key) {
                    service.servers.remove(address);
                }
            }
            Operation::RenewTable { keys } => self.stale.retain(|key| !keys.contains(key)),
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
    /// The service it is about; none for routes and settings.
    pub fn service(&self) -> Option<ServiceKey> {
        match self {
            Self::AddService { key, .. }
            | Self::SetService { key, .. }
            | Self::DeleteService { key }
            | Self::AddServer { key, .. }
            | Self::SetServer { key, .. }
            | Self::DeleteServer { key, .. } => Some(*key),
            Self::SetSysctl { .. }
            | Self::RenewTable { .. }
            | Self::SetRemote { .. }
            | Self::SetMasquerade { .. }
            | Self::SetRoute { .. }
            | Self::DeleteRoute { .. } => None,
        }
    }
}

impl fmt::Display for Operation {
    /// As a person reads it in a dry run.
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
            Self::RenewTable { keys } => {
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
                "give connections to {} the source of the way to their server",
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
