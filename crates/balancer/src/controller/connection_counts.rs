//! Per-server connection counts for the nftables mode, which has no counters of its own.
//!
//! Counting dumps all connections that the kernel tracks, which may be many. So it is done rarely,
//! and the longer it takes, the longer the pause.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use etcdha_model::{Frontend, PlaneChoice, ServiceKey};

use super::health::Moment;
use crate::dataplane::{Connections, DataPlane, KernelServer};

/// Minimum interval between counts that are only displayed.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(10);
/// Counting takes at most one part in this many of the time.
const BACKOFF_FACTOR: u32 = 50;

/// The most recent counts.
#[derive(Default)]
pub(super) struct ConnectionCounts {
    connections: Option<Connections>,
    /// Earliest time of the next routine count.
    next: Moment,
    /// Earliest time of the next count if a drain is waiting for it.
    next_urgent: Moment,
    /// True if counted after the last server's weight dropped to 0. An earlier count may have
    /// missed new connections.
    is_final: bool,
}

impl ConnectionCounts {
    /// Recounts if due. `urgent` means that a drain is waiting for the last connection to end.
    pub(super) fn refresh(
        &mut self,
        data_plane: &mut DataPlane,
        services: &BTreeSet<ServiceKey>,
        urgent: bool,
        now: Moment,
    ) {
        if now < if urgent { self.next_urgent } else { self.next } {
            return;
        }
        let began = Instant::now();
        // Without connection tracking there are no counts, and a drain ends at its timeout.
        self.connections = data_plane.connections(services).ok();
        self.is_final = true;
        self.next_urgent = now + began.elapsed() * BACKOFF_FACTOR;
        self.next = self.next_urgent.max(now + RECOUNT_INTERVAL);
    }

    /// Forces a recount, because a server's weight dropped to 0.
    pub(super) fn begin_drain(&mut self) {
        (self.next_urgent, self.next, self.is_final) = (Moment::ZERO, Moment::ZERO, false);
    }

    /// Remaining active connections of a server that gets no new ones.
    pub(super) fn remaining(
        &self,
        key: ServiceKey,
        address: SocketAddr,
        server: &KernelServer,
        plane: PlaneChoice,
    ) -> Option<u32> {
        let known = plane == PlaneChoice::Ipvs || self.is_final;
        let (active, _) = self.get(key, address, server, plane)?;
        (known && server.weight == 0).then_some(active)
    }

    /// A server's connections: active ones, and those that are opening or closing.
    pub(super) fn get(
        &self,
        key: ServiceKey,
        address: SocketAddr,
        server: &KernelServer,
        plane: PlaneChoice,
    ) -> Option<(u32, u32)> {
        if plane == PlaneChoice::Ipvs {
            return Some((server.active, server.inactive));
        }
        let counted = self.connections.as_ref()?.get(&(key, address));
        Some(counted.copied().unwrap_or_default())
    }
}

/// Servers that are waiting for their last connections to end.
pub(super) fn draining(applied: &Frontend) -> BTreeSet<(ServiceKey, SocketAddr)> {
    let services = applied.services.values().flat_map(|service| {
        let servers = service.servers.iter();
        servers.map(|(address, server)| (service.key, *address, server.weight))
    });
    let weighted = services.filter(|(_, _, weight)| *weight == 0);
    weighted.map(|(key, address, _)| (key, address)).collect()
}
