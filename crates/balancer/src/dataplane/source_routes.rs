//! The source addresses that this node uses to reach the servers behind its virtual addresses.
//!
//! A route gives all connections to a virtual address the same source, whichever server they get.
//! If the servers are in different networks, that source is wrong for some of them, and their
//! replies are misrouted or lost.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use etcdha_model::{Forward, Frontend, ServiceKey};

/// The source address for each virtual address, and the servers that need a different one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceRoutes {
    /// The source address for each virtual address: that of the route to one of its servers.
    pub sources: BTreeMap<IpAddr, IpAddr>,
    /// Servers that this node reaches with a different source, by service.
    pub other_source: BTreeMap<ServiceKey, BTreeSet<SocketAddr>>,
}

impl SourceRoutes {
    /// Computes them from the source address for each server. Servers without a route are skipped.
    pub(super) fn of(frontend: &Frontend, source_by_server: &BTreeMap<IpAddr, IpAddr>) -> Self {
        let mut routes = Self::default();
        for (key, service) in &frontend.services {
            let known = service.servers.iter().filter_map(|(address, server)| {
                let source = *source_by_server.get(&address.ip())?;
                Some((*address, server.forward, source))
            });
            for (address, forward, source) in known {
                let given = *routes.sources.entry(key.vip).or_insert(source);
                // A server that replies directly, bypassing this node's NAT, must see the client's
                // own source address.
                if source != given && forward == Forward::Masquerade {
                    routes.other_source.entry(*key).or_default().insert(address);
                }
            }
        }
        routes
    }

    /// Drops the entries of services that are not in `frontend`, and merges in `now`. If no server
    /// has a route, the previous source is kept, since it is as good as any.
    pub(crate) fn update(&mut self, frontend: &Frontend, now: Option<Self>) {
        self.sources
            .retain(|vip, _| frontend.services.keys().any(|key| key.vip == *vip));
        self.other_source
            .retain(|key, _| frontend.services.contains_key(key));
        if let Some(now) = now {
            self.sources.extend(now.sources);
            self.other_source = now.other_source;
        }
    }

    /// Maps each server that gets packets with a wrong source to that source, given that the kernel
    /// corrects it only for the `masqueraded` services.
    pub(crate) fn wrong_sources(
        &self,
        masqueraded: &BTreeSet<ServiceKey>,
    ) -> BTreeMap<SocketAddr, IpAddr> {
        let left = self
            .other_source
            .iter()
            .filter(|(key, _)| !masqueraded.contains(key));
        let servers = left.flat_map(|(key, servers)| {
            let source = self.sources.get(&key.vip);
            servers
                .iter()
                .filter_map(move |server| Some((*server, *source?)))
        });
        servers.collect()
    }
}

#[cfg(test)]
mod tests {
    use etcdha_model::{RealServer, Settings, VirtualService};

    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn frontend(forward: Forward) -> Frontend {
        let key = ServiceKey {
            vip: ip("169.254.247.1"),
            port: 6443,
        };
        let server = RealServer { weight: 1, forward };
        let servers = ["10.77.0.11", "10.77.0.12", "10.78.0.12", "10.79.0.13"];
        let service = VirtualService {
            key,
            settings: Settings::default(),
            servers: servers
                .map(|it| (SocketAddr::new(ip(it), 6443), server))
                .into(),
        };
        Frontend {
            services: [(key, service)].into(),
            ..Frontend::default()
        }
    }

    #[test]
    fn a_server_in_another_network_needs_its_own_source() {
        let frontend = frontend(Forward::Masquerade);
        let key = *frontend.services.keys().next().unwrap();
        let source_by_server = BTreeMap::from([
            (ip("10.77.0.11"), ip("10.77.0.21")),
            (ip("10.77.0.12"), ip("10.77.0.21")),
            (ip("10.78.0.12"), ip("10.78.0.21")),
        ]);
        let routes = SourceRoutes::of(&frontend, &source_by_server);
        assert_eq!(routes.sources, [(key.vip, ip("10.77.0.21"))].into());
        let other = SocketAddr::new(ip("10.78.0.12"), 6443);
        assert_eq!(routes.other_source, [(key, [other].into())].into());
        assert_eq!(
            routes.wrong_sources(&BTreeSet::new()),
            [(other, ip("10.77.0.21"))].into()
        );
        assert!(routes.wrong_sources(&[key].into()).is_empty());

        // A temporary network outage keeps the source addresses.
        let mut kept = routes.clone();
        kept.update(&frontend, None);
        assert_eq!(kept, routes);
        kept.update(&Frontend::default(), None);
        assert_eq!(kept, SourceRoutes::default());
    }

    #[test]
    fn a_direct_routing_server_keeps_the_clients_source() {
        let source_by_server = BTreeMap::from([
            (ip("10.77.0.11"), ip("10.77.0.21")),
            (ip("10.78.0.12"), ip("10.78.0.21")),
        ]);
        let routes = SourceRoutes::of(&frontend(Forward::Route), &source_by_server);
        assert!(routes.other_source.is_empty());
    }
}
