//! Tracks operations that the kernel rejected, and which later ones must be skipped as a result.

use std::collections::BTreeSet;

use etcdha_model::ServiceKey;

use super::handle::DataPlaneError;
use super::plan::Operation;
use super::state::{KernelService, KernelState};

/// The failures collected while applying a list of operations.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// The first error that does not come from a sysctl.
    first: Option<DataPlaneError>,
    /// The first sysctl error. It ranks last, because with a read-only /proc/sys it says the least.
    first_sysctl: Option<DataPlaneError>,
    /// Services that are not as planned.
    services: BTreeSet<ServiceKey>,
}

impl Failures {
    /// Records a failed operation.
    pub(super) fn record(&mut self, operation: &Operation, error: DataPlaneError) {
        self.services.extend(operation.service());
        let slot = match operation {
            Operation::SetSysctl { .. } => &mut self.first_sysctl,
            _ => &mut self.first,
        };
        slot.get_or_insert(error);
    }

    /// Records the result of replacing our nftables table, which is all or nothing.
    pub(super) fn record_table(&mut self, replaced: Result<(), DataPlaneError>) {
        if let Err(error) = replaced {
            self.first.get_or_insert(error);
        }
    }

    /// Whether `operation` would remove the last usable server of a service whose new servers the
    /// kernel rejected.
    pub(super) fn would_remove_last_server(
        &self,
        state: &KernelState,
        operation: &Operation,
    ) -> bool {
        let Some(key) = operation.service().filter(|it| self.services.contains(it)) else {
            return false;
        };
        let is_usable = |state: &KernelState| {
            let service = state.services.get(&key);
            service.is_some_and(KernelService::is_usable)
        };
        let mut after = state.clone();
        after.apply(operation);
        is_usable(state) && !is_usable(&after)
    }

    /// Whether our nftables table must stay, because it alone balances a service that could not be
    /// set up in IPVS.
    pub(super) fn needs_table(&self, state: &KernelState) -> bool {
        let mut refused = state.stale.intersection(&self.services);
        refused.any(|key| {
            let service = state.services.get(key);
            !service.is_some_and(KernelService::is_usable)
        })
    }

    /// Returns the error to report, if there is one.
    pub(super) fn first(self) -> Result<(), DataPlaneError> {
        self.first.or(self.first_sysctl).map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use etcdha_model::RealServer;

    use super::*;
    use crate::dataplane::KernelServer;
    use crate::dataplane::route::RouteError;

    #[test]
    fn the_last_server_stays_where_its_successor_was_refused() {
        let key = |port| ServiceKey {
            vip: "169.254.247.1".parse().unwrap(),
            port,
        };
        let address = |number| SocketAddr::from(([10, 0, 0, number], 6443));
        let server = RealServer {
            weight: 1,
            forward: Default::default(),
        };
        let mut state = KernelState::default();
        for port in [1, 2] {
            let servers = [1, 2].map(|number| (address(number), KernelServer::new(server)));
            let service = KernelService {
                servers: servers.into(),
                ..KernelService::default()
            };
            state.services.insert(key(port), service);
        }
        let add = Operation::AddServer {
            key: key(1),
            address: address(3),
            server,
        };
        let delete = |port, number| Operation::DeleteServer {
            key: key(port),
            address: address(number),
        };
        let mut failures = Failures::default();
        failures.record(&add, RouteError::NoLoopback.into());
        assert!(!failures.would_remove_last_server(&state, &delete(1, 1)));
        state.apply(&delete(1, 1));
        state.apply(&delete(2, 1));
        assert!(failures.would_remove_last_server(&state, &delete(1, 2)));
        assert!(!failures.would_remove_last_server(&state, &delete(2, 2)));
        assert!(!failures.needs_table(&state));
        state.stale.insert(key(1));
        state.services.remove(&key(1));
        assert!(failures.needs_table(&state) && failures.first().is_err());
    }
}
