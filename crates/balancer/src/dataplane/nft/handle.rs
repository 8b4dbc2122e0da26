//! Reads and changes our nftables table and the conntrack entries of this network namespace.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use etcdha_model::ServiceKey;
use rustix::io::Errno;

use super::conntrack::{self, Flow};
use super::messages;
use super::table::{Table, TableParts};
use crate::dataplane::netlink::{NetlinkError, NetlinkSocket, Protocol};
use crate::dataplane::{Connections, Endpoints};

/// A handle to our nftables table and to conntrack.
pub(crate) struct Nft {
    socket: NetlinkSocket,
}

/// An error from reading or changing nftables.
#[derive(Debug, thiserror::Error)]
pub enum NftError {
    /// The kernel has no nftables.
    #[error(
        "this kernel has no nftables (module nf_tables), or not the parts that are needed: nft_chain_nat, nft_nat, nft_numgen, nft_reject_inet, and nft_ct and nft_masq for servers in different networks and for others"
    )]
    Unavailable,
    /// The process lacks `CAP_NET_ADMIN`.
    #[error("nftables: this needs the capability CAP_NET_ADMIN (run it as root, or privileged)")]
    PermissionDenied,
    /// Anything else, with what was tried.
    #[error("nftables: {action}")]
    Failed {
        /// What was tried.
        action: &'static str,
        /// Why it failed.
        #[source]
        source: NetlinkError,
    },
}

impl Nft {
    /// Opens a socket.
    ///
    /// # Errors
    /// The socket can't be opened.
    pub(crate) fn open() -> Result<Self, NftError> {
        let socket = NetlinkSocket::open(Protocol::Netfilter);
        let socket = socket.map_err(|error| explain("open a socket", error))?;
        Ok(Self { socket })
    }

    /// Reads our table. Returns an empty one if it does not exist.
    ///
    /// # Errors
    /// The kernel refused.
    pub(crate) fn table(&mut self) -> Result<Table, NftError> {
        Ok(Table::read(&self.parts()?))
    }

    fn parts(&mut self) -> Result<TableParts, NftError> {
        let mut parts = TableParts::default();
        let chains = self
            .socket
            .dump(&messages::list_chains(), messages::read_chain);
        parts.chains = chains
            .map_err(|error| explain("read the chains", error))?
            .into_iter()
            .collect();
        if parts.chains.is_empty() {
            return Ok(parts);
        }
        let rules = self
            .socket
            .dump(&messages::list_rules(), messages::read_rule);
        parts.rules = rules.map_err(|error| explain("read the rules", error))?;
        let maps = self.socket.dump(&messages::list_maps(), messages::read_map);
        for map in maps.map_err(|error| explain("read the maps", error))? {
            let elements = self.socket.dump(&messages::list_elements(&map), |message| {
                messages::read_elements(message).map(Some)
            });
            let elements =
                elements.map_err(|error| explain("read the elements of a map", error))?;
            parts
                .maps
                .insert(map, elements.into_iter().flatten().collect());
        }
        Ok(parts)
    }

    /// Finds a chain, in any table, that drops forwarded packets by default.
    ///
    /// # Errors
    /// The kernel refused.
    pub(crate) fn forward_drop_chain(&mut self) -> Result<Option<String>, NftError> {
        let chains = self
            .socket
            .dump(&messages::list_all_chains(), messages::read_dropping_chain);
        let chains = chains.map_err(|error| explain("read the chains", error))?;
        Ok(chains.into_iter().next())
    }

    /// Replaces our table in one transaction.
    ///
    /// # Errors
    /// The kernel refused; nothing was changed.
    pub(crate) fn replace(&mut self, table: &Table) -> Result<(), NftError> {
        // If the in-place update fails, somebody changed the table after we read it.
        if let Some(change) = table.change(&self.parts()?)
            && self.socket.batch(change).is_ok()
        {
            return Ok(());
        }
        let done = self.socket.batch(table.replace());
        done.map_err(|error| explain("replace the table", error))
    }

    /// Counts the active and the closing connections of each server of `services`.
    ///
    /// # Errors
    /// The kernel refused.
    pub(crate) fn connections(
        &mut self,
        services: &BTreeSet<ServiceKey>,
    ) -> Result<Connections, NftError> {
        let mut counts = Connections::new();
        for key in one_of_each_family(services) {
            // A node may track a hundred thousand unrelated connections, so keep only ours.
            let ours = |flow: &Flow| services.contains(&flow.service);
            let flows = self.socket.dump(&conntrack::list(key.vip), |message| {
                let flow = conntrack::read_flow(message)?.filter(ours);
                Ok(flow.map(|flow| (flow.service, flow.server, flow.is_active)))
            });
            for (service, server, is_active) in
                flows.map_err(|error| explain("read the tracked connections", error))?
            {
                let (active, inactive) = counts.entry((service, server)).or_default();
                let count: &mut u32 = if is_active { active } else { inactive };
                *count = count.saturating_add(1);
            }
        }
        Ok(counts)
    }

    /// Looks up the real server of a client's connection. Returns `None` if it is not tracked.
    pub(crate) fn server_of(
        &mut self,
        client: SocketAddr,
        service: ServiceKey,
    ) -> Option<SocketAddr> {
        let found = self
            .socket
            .get(conntrack::find(client, service), conntrack::read_flow);
        Some(found.ok()??.server)
    }

    /// Deletes the conntrack entries of `services` whose server is `gone`. Returns their endpoints,
    /// because a client that only reads won't notice unless its socket is reset.
    ///
    /// # Errors
    /// The kernel refused.
    pub(crate) fn delete_flows(
        &mut self,
        services: &BTreeSet<ServiceKey>,
        gone: impl Fn(ServiceKey, SocketAddr) -> bool,
    ) -> Result<BTreeSet<Endpoints>, NftError> {
        let hit = |flow: &Flow| services.contains(&flow.service) && gone(flow.service, flow.server);
        let mut flows = Vec::new();
        for key in one_of_each_family(services) {
            let found = self.socket.dump(&conntrack::list(key.vip), |message| {
                Ok(conntrack::read_flow(message)?.filter(hit))
            });
            flows.extend(found.map_err(|error| explain("read the tracked connections", error))?);
        }
        let mut endpoints = BTreeSet::new();
        for flow in &flows {
            let service = SocketAddr::new(flow.service.vip, flow.service.port);
            endpoints.insert((flow.client, service));
            match self.socket.change(conntrack::delete(flow)) {
                Ok(()) => {}
                // The connection has already ended.
                Err(error) if has_errno(&error, Errno::NOENT) => {}
                Err(error) => return Err(explain("cut off a connection", error)),
            }
        }
        Ok(endpoints)
    }
}

/// Connections are listed by family.
fn one_of_each_family(services: &BTreeSet<ServiceKey>) -> impl Iterator<Item = &ServiceKey> {
    let of = |is_ipv4| services.iter().find(|key| key.vip.is_ipv4() == is_ipv4);
    [of(true), of(false)].into_iter().flatten()
}

fn explain(action: &'static str, source: NetlinkError) -> NftError {
    if has_errno(&source, Errno::PERM) {
        NftError::PermissionDenied
    } else if [Errno::OPNOTSUPP, Errno::NOENT, Errno::PROTONOSUPPORT]
        .iter()
        .any(|it| has_errno(&source, *it))
    {
        NftError::Unavailable
    } else {
        NftError::Failed { action, source }
    }
}

fn has_errno(error: &NetlinkError, errno: Errno) -> bool {
    error.errno() == Some(errno.raw_os_error())
}
