//! The listen ports and backends of the given proxies, which are needed to lint keepalived's
//! checks.

use std::collections::HashSet;
use std::net::SocketAddr;

/// The ports and servers of all haproxy and nginx configurations.
#[derive(Debug, Default)]
pub(super) struct Proxies {
    ports: HashSet<u16>,
    servers: HashSet<SocketAddr>,
}

impl Proxies {
    /// Records a port that a proxy listens on.
    pub(super) fn add_port(&mut self, port: Option<u16>) {
        self.ports.extend(port);
    }

    /// Records the apiservers that a proxy forwards to.
    pub(super) fn add_servers<'t>(&mut self, addresses: impl Iterator<Item = &'t str>) {
        self.servers
            .extend(addresses.filter_map(|it| it.parse::<SocketAddr>().ok()));
    }

    /// True if a proxy listens on the port; `None` if no proxy was given.
    pub(super) fn has_port(&self, port: u16) -> Option<bool> {
        (!self.ports.is_empty()).then(|| self.ports.contains(&port))
    }

    /// True for an apiserver behind one of the proxies.
    pub(super) fn has_server(&self, address: SocketAddr) -> bool {
        self.servers.contains(&address)
    }
}
