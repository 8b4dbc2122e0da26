//! The servers of one service, and which of them get connections when not all are healthy.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::server::{Disposition, Health, InitialState, Outcome, Server, Transition};
use super::{Moment, Policy};

/// The servers of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Group {
    servers: BTreeMap<SocketAddr, Server>,
}

/// The desired kernel state of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Allocation {
    /// Servers that stay in the table, with their weights; 0 gets no new connections.
    pub weights: BTreeMap<SocketAddr, u32>,
    /// True if no server is healthy, so that others get connections.
    pub failed_open: bool,
}

impl Group {
    /// Adds a server. One that is already present keeps its state.
    pub(crate) fn add(&mut self, address: SocketAddr, start: InitialState, now: Moment) {
        let server = self.servers.entry(address);
        server
            .or_insert_with(|| Server::new(start, now))
            .cancel_leave();
    }

    /// Removes a server gracefully: it keeps its connections as if drained, and is then forgotten.
    pub(crate) fn leave(&mut self, address: SocketAddr, now: Moment) {
        if let Some(server) = self.servers.get_mut(&address) {
            server.leave(now);
        }
    }

    /// Looks up a server.
    pub(crate) fn server(&self, address: SocketAddr) -> Option<&Server> {
        self.servers.get(&address)
    }

    /// Iterates over all servers.
    pub(crate) fn servers(&self) -> impl Iterator<Item = (SocketAddr, &Server)> + Clone {
        self.servers
            .iter()
            .map(|(address, server)| (*address, server))
    }

    /// Records a probe result.
    pub(crate) fn observe(
        &mut self,
        address: SocketAddr,
        outcome: &Outcome,
        now: Moment,
        policy: &Policy,
    ) -> Option<Transition> {
        self.servers
            .get_mut(&address)?
            .observe(outcome, now, policy)
    }

    /// Sets the manually drained servers, each with how long it has been drained already.
    pub(crate) fn drain(&mut self, drained: &BTreeMap<SocketAddr, Duration>, now: Moment) {
        let staying = self.servers.iter_mut();
        for (address, server) in staying.filter(|(_, server)| !server.is_leaving()) {
            match drained.get(address) {
                Some(already) => server.drain(*already, now),
                None => server.undrain(),
            }
        }
    }

    /// Computes the desired kernel state. `weights` are the declared weights, and `active` has the
    /// connection count of each server for which it is known.
    pub(crate) fn allocate(
        &mut self,
        weights: &BTreeMap<SocketAddr, u32>,
        active: &BTreeMap<SocketAddr, u32>,
        now: Moment,
        policy: &Policy,
    ) -> Allocation {
        let mut allocate = Allocation::default();
        let mut gone = Vec::new();
        for (address, server) in &mut self.servers {
            server.tick(active.get(address).copied(), now, policy);
            let declared = weights.get(address).copied().unwrap_or(1);
            match server.disposition() {
                Disposition::Serve => allocate.weights.insert(*address, declared),
                Disposition::Drain => allocate.weights.insert(*address, 0),
                Disposition::Remove => {
                    server.mark_removed();
                    gone.extend(server.is_leaving().then_some(*address));
                    None
                }
            };
        }
        for address in gone {
            self.servers.remove(&address);
        }
        if allocate.weights.values().all(|weight| *weight == 0) {
            self.use_fallbacks(&mut allocate, now, policy);
        }
        allocate
    }

    /// Picks fallback servers, because one that might work is better than none. Uses the first
    /// non-empty set of:
    ///
    /// 1. standby servers (ready, with weight 0),
    /// 2. servers of unknown health,
    /// 3. unready servers, which all apiservers are while etcd has no leader,
    /// 4. manually drained servers that are ready, since nothing else responds,
    /// 5. all servers that are not manually drained,
    /// 6. manually drained servers.
    fn use_fallbacks(&mut self, allocate: &mut Allocation, now: Moment, policy: &Policy) {
        let matching = |manually_drained: bool, healths: &[Health]| -> Vec<SocketAddr> {
            let staying = self.servers.iter().filter(|(_, it)| !it.is_leaving());
            let servers = staying.filter(|(_, server)| {
                server.is_manually_drained() == manually_drained
                    && healths.contains(&server.health())
            });
            servers.map(|(address, _)| *address).collect()
        };
        const ANY: [Health; 4] = [Health::Unknown, Health::Up, Health::Unready, Health::Dead];
        let (standby, unknown) = (
            matching(false, &[Health::Up]),
            matching(false, &[Health::Unknown]),
        );
        if standby.is_empty() && policy.fail_closed {
            return;
        }
        allocate.failed_open = standby.is_empty() && unknown.is_empty();
        let choices = [
            standby,
            unknown,
            matching(false, &[Health::Unready]),
            matching(true, &[Health::Up]),
            matching(false, &ANY),
            matching(true, &ANY),
        ];
        let chosen = choices.into_iter().find(|it| !it.is_empty());
        for address in chosen.unwrap_or_default() {
            if let Some(server) = self.servers.get_mut(&address) {
                server.use_as_fallback(now);
            }
            allocate.weights.insert(address, 1);
        }
    }
}
