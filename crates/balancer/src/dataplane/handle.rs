//! One interface to IPVS or nftables and the routing table of this network namespace.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use etcdha_host::files;
use etcdha_host::sysctl::{self, SysctlError};
use etcdha_model::{Frontend, PlaneChoice, ServiceKey};
use ipnet::IpNet;

use super::failures::Failures;
use super::ipvs::{Connection, Ipvs, IpvsError, read_connections};
use super::nft::{Nft, NftError, Table};
use super::plan::Operation;
use super::route::{RouteError, Routes};
use super::sockets;
use super::source_routes::SourceRoutes;
use super::state::KernelState;
use super::vip_probe::IPVS_CONNECTIONS;

/// A handle to the load balancer and the routes of this network namespace.
pub struct DataPlane {
    ipvs: Option<Ipvs>,
    nft: Nft,
    routes: Routes,
}

/// Connection counts by service and server: active, and inactive (opening or closing).
pub(crate) type Connections = BTreeMap<(ServiceKey, SocketAddr), (u32, u32)>;

/// An error from reading or changing kernel state.
#[derive(Debug, thiserror::Error)]
pub enum DataPlaneError {
    #[error(transparent)]
    Ipvs(#[from] IpvsError),
    /// nftables.
    #[error(transparent)]
    Nft(#[from] NftError),
    #[error(transparent)]
    Route(#[from] RouteError),
    #[error(transparent)]
    Sysctl(#[from] SysctlError),
    /// The virtual address is assigned to this node, so connections to it never leave the node.
    #[error(
        "{vip} is also an address of this node's link {link}: connections may get it as their source, which replies can't reach \
         (ip address delete {vip} dev {link})"
    )]
    VipIsAddress {
        /// The virtual address.
        vip: IpAddr,
        /// The link that has it.
        link: String,
    },
}

impl DataPlane {
    /// Opens the chosen data plane. `Auto` picks IPVS if the kernel has it, otherwise nftables.
    ///
    /// # Errors
    /// The kernel does not support it.
    pub fn open(choice: PlaneChoice) -> Result<Self, DataPlaneError> {
        let ipvs = match choice {
            PlaneChoice::Nft => None,
            PlaneChoice::Ipvs => Some(Ipvs::open()?),
            PlaneChoice::Auto => match Ipvs::open() {
                Ok(ipvs) => Some(ipvs),
                Err(IpvsError::Unavailable) => None,
                Err(error) => return Err(error.into()),
            },
        };
        Ok(Self {
            ipvs,
            nft: Nft::open()?,
            routes: Routes::open()?,
        })
    }

    /// The data plane in use; never `Auto`.
    pub fn plane(&self) -> PlaneChoice {
        match self.ipvs {
            Some(_) => PlaneChoice::Ipvs,
            None => PlaneChoice::Nft,
        }
    }

    /// Reads the kernel state: all services, the servers of those in `ours`, and the given sysctls.
    ///
    /// # Errors
    /// The kernel refused.
    pub fn observe<'n>(
        &mut self,
        ours: &BTreeSet<ServiceKey>,
        sysctls: impl IntoIterator<Item = &'n String>,
    ) -> Result<KernelState, DataPlaneError> {
        let vips = ours.iter().map(|key| key.vip).collect();
        let table = match self.nft.table() {
            Ok(table) => table,
            // With IPVS, the table is only needed to serve remote clients.
            Err(NftError::Unavailable) if self.ipvs.is_some() => Table::default(),
            Err(error) => return Err(error.into()),
        };
        let (remote, masqueraded) = (table.remote.clone(), table.masqueraded.clone());
        let (services, stale) = match &mut self.ipvs {
            Some(ipvs) => {
                let damaged = ours.iter().copied().filter(|_| table.is_damaged);
                let stale = table.services.into_keys().chain(damaged).collect();
                (ipvs.services(ours)?, stale)
            }
            None => (table.services, BTreeSet::new()),
        };
        let mut state = KernelState {
            services,
            stale,
            routes: self.routes.local(&vips)?,
            remote,
            masqueraded,
            ..KernelState::default()
        };
        for name in sysctls {
            if let Some(value) = sysctl::read(name)? {
                state.sysctls.insert(name.clone(), value);
            }
        }
        Ok(state)
    }

    /// Looks up the source addresses for the real servers. A virtual address gets no source if none
    /// of its servers is routable: after a boot, one address family may come up before the other.
    ///
    /// # Errors
    /// There is no route to any server.
    pub fn sources(&mut self, frontend: &Frontend) -> Result<SourceRoutes, DataPlaneError> {
        let (mut source_by_server, mut failure) = (BTreeMap::new(), None);
        let servers = frontend.services.values().flat_map(|it| it.servers.keys());
        for ip in servers.map(SocketAddr::ip).collect::<BTreeSet<_>>() {
            match self.routes.source_towards(ip) {
                Ok(source) => drop(source_by_server.insert(ip, source)),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        match failure {
            Some(error) if source_by_server.is_empty() => Err(error.into()),
            _ => Ok(SourceRoutes::of(frontend, &source_by_server)),
        }
    }

    /// The networks that this node's links are attached to.
    ///
    /// # Errors
    /// The kernel refused.
    pub fn networks(&mut self) -> Result<Vec<(IpNet, String)>, DataPlaneError> {
        Ok(self.routes.networks()?)
    }

    /// Counts connections from conntrack, because nftables, unlike IPVS, has no counts of its own.
    /// Scans every tracked connection of the node.
    ///
    /// # Errors
    /// The kernel refused.
    pub(crate) fn connections(
        &mut self,
        services: &BTreeSet<ServiceKey>,
    ) -> Result<Connections, DataPlaneError> {
        Ok(self.nft.connections(services)?)
    }

    /// Applies `operations` in order, starting from the `state` they were planned for. If one
    /// fails, the rest are still applied, except those that would then remove a service's last
    /// usable server.
    ///
    /// # Errors
    /// The kernel rejected an operation; the first such error is returned.
    pub fn apply(
        &mut self,
        mut state: KernelState,
        operations: &[Operation],
    ) -> Result<(), DataPlaneError> {
        let (mut pending, mut failures) = (Vec::new(), Failures::default());
        let deletions = Deletions::of(operations);
        let lost = match self.ipvs {
            Some(_) => deletions.connections(),
            None => Vec::new(),
        };
        for operation in operations {
            let in_table = match operation {
                Operation::SetRemote { .. }
                | Operation::SetMasquerade { .. }
                | Operation::RebuildTable { .. } => true,
                _ => self.ipvs.is_none() && operation.service().is_some(),
            };
            if in_table && self.ipvs.is_some() && failures.needs_table(&state) {
                continue;
            }
            if in_table {
                state.apply(operation);
                pending.push(operation);
                continue;
            }
            failures.record_table(self.replace(&state, &mut pending));
            if failures.would_remove_last_server(&state, operation) {
                continue;
            }
            match self.apply_one(operation) {
                Ok(()) => state.apply(operation),
                Err(error) => failures.record(operation, error),
            }
        }
        failures.record_table(self.replace(&state, &mut pending));
        let lost = lost.into_iter().filter(|it| {
            let service = state.services.get(&it.service);
            !service.is_some_and(|service| service.servers.contains_key(&it.server))
        });
        let endpoints =
            lost.map(|it| (it.client, SocketAddr::new(it.service.vip, it.service.port)));
        // Best effort: the reset only makes clients notice sooner.
        let _ = sockets::reset(&endpoints.collect());
        failures.first()
    }

    fn apply_one(&mut self, operation: &Operation) -> Result<(), DataPlaneError> {
        match operation {
            Operation::SetSysctl { name, value } => {
                if name == sysctl::IPV6_FORWARDING {
                    sysctl::keep_advertised_routes()?;
                }
                sysctl::set(name, value)?;
            }
            Operation::SetRoute { .. } | Operation::DeleteRoute { .. } => {
                self.routes.apply(operation)?;
            }
            _ => {
                if let Some(ipvs) = &mut self.ipvs {
                    ipvs.apply(operation)?;
                }
            }
        }
        Ok(())
    }

    /// Applies the pending table operations atomically, and drops the connections to deleted
    /// servers.
    fn replace(
        &mut self,
        state: &KernelState,
        pending: &mut Vec<&Operation>,
    ) -> Result<(), DataPlaneError> {
        if pending.is_empty() {
            return Ok(());
        }
        let services = match self.ipvs {
            Some(_) => BTreeMap::new(),
            None => state.services.clone(),
        };
        // Scan conntrack once for all operations, since it may be large.
        let deletions = Deletions::of(pending.drain(..));
        let table = Table {
            services,
            remote: state.remote.clone(),
            masqueraded: state.masqueraded.clone(),
            ..Table::default()
        };
        self.nft.replace(&table)?;
        let keys = deletions.keys();
        let endpoints = self
            .nft
            .delete_flows(&keys, |service, server| deletions.has(service, server))?;
        let _ = sockets::reset(&endpoints);
        Ok(())
    }
}

/// Finds a chain, in any table, that drops forwarded packets by default. Only nftables is checked,
/// which includes the rules of iptables-nft.
///
/// # Errors
/// The kernel refused.
pub fn forward_drop_chain() -> Result<Option<String>, DataPlaneError> {
    Ok(Nft::open()?.forward_drop_chain()?)
}

/// Whether iptables-legacy has a filter table for this address family. Its chains are not part of
/// nftables and only iptables can read them, but `/proc` lists the tables
/// (`net/netfilter/x_tables.c`).
pub fn has_legacy_filter_table(is_ipv4: bool) -> bool {
    let names = if is_ipv4 {
        "/proc/self/net/ip_tables_names"
    } else {
        "/proc/self/net/ip6_tables_names"
    };
    // The file is missing if the kernel has no iptables.
    let names = files::read_optional(Path::new(names)).ok().flatten();
    names.is_some_and(|names| {
        names
            .split(|byte| *byte == b'\n')
            .any(|name| name == b"filter")
    })
}

/// The services and servers that a list of operations deletes.
#[derive(Debug, Default)]
struct Deletions {
    services: BTreeSet<ServiceKey>,
    servers: BTreeSet<(ServiceKey, SocketAddr)>,
}

impl Deletions {
    fn of<'o>(operations: impl IntoIterator<Item = &'o Operation>) -> Self {
        let mut deletions = Self::default();
        for operation in operations {
            match operation {
                Operation::DeleteServer { key, address } => {
                    deletions.servers.insert((*key, *address));
                }
                Operation::DeleteService { key } => {
                    deletions.services.insert(*key);
                }
                _ => {}
            }
        }
        deletions
    }

    fn keys(&self) -> BTreeSet<ServiceKey> {
        let servers = self.servers.iter().map(|(key, _)| *key);
        servers.chain(self.services.iter().copied()).collect()
    }

    fn has(&self, service: ServiceKey, server: SocketAddr) -> bool {
        self.services.contains(&service) || self.servers.contains(&(service, server))
    }

    /// The connections through IPVS that lose their server.
    fn connections(&self) -> Vec<Connection> {
        if self.services.is_empty() && self.servers.is_empty() {
            return Vec::new();
        }
        let listed = files::read_optional(Path::new(IPVS_CONNECTIONS));
        let listed = listed.ok().flatten().unwrap_or_default();
        let text = String::from_utf8_lossy(&listed);
        let lost = read_connections(&text).filter(|it| self.has(it.service, it.server));
        lost.collect()
    }
}
