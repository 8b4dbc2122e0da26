//! Reconciles the kernel's state with the servers' health, reading the kernel again each time.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use etcdha_model::{Frontend, PlaneChoice, RealServer, ServiceKey};

use super::connection_counts::{ConnectionCounts, draining};
use super::health::{Group, Health, InitialState, Moment, Outcome, Policy, Server, Transition};
use super::run::Drained;
use super::status::{ServerView, ServiceView};
use crate::dataplane::plan::{DesiredState, Operation, conflicts, plan};
use crate::dataplane::{
    DataPlane, DataPlaneError, KernelService, KernelState, SourceRoutes, VipRoute, desired_state,
    masqueraded_services,
};

/// Why the kernel could not be updated.
pub(super) type ControllerError = DataPlaneError;

/// Keeps the kernel in sync with a front end's configuration and its servers' health.
pub(super) struct Controller {
    frontend: Frontend,
    policy: Policy,
    groups: BTreeMap<ServiceKey, Group>,
    /// Services that we own or owned, and that may still be in the kernel.
    owned: BTreeSet<ServiceKey>,
    /// The routes to the servers.
    routes: SourceRoutes,
    /// Servers for which clients' packets carry the wrong source address, where the kernel can't be
    /// made to correct it, each with that address.
    wrong_sources: BTreeMap<SocketAddr, IpAddr>,
    data_plane: DataPlane,
    /// The desired state at the last reconciliation.
    applied: Option<Frontend>,
    /// The routes at that time; `None` if the kernel rejected something. If both are unchanged and
    /// changes are still needed, another program has undone ours.
    applied_routes: Option<SourceRoutes>,
    /// The kernel's state before that reconciliation.
    observed: KernelState,
    /// Services that had no healthy server then, each with the drained but ready servers that
    /// served it.
    failed_open: Vec<(ServiceKey, Vec<SocketAddr>)>,
    /// Connections by server, in the mode that has no counters of its own.
    connection_counts: ConnectionCounts,
    /// Manually drained servers, each with how long it had been drained when we learned of it.
    drained: Drained,
}

/// What a reconciliation did.
#[derive(Debug, Default)]
pub(super) struct ReconcileOutcome {
    /// Changes that were needed because another program changed the kernel's table.
    pub repairs: Vec<Operation>,
    /// Number of foreign virtual services in the same table.
    pub foreign_services: usize,
    /// Services that fail open because no server is healthy, each with the manually drained but
    /// ready servers that serve it.
    pub failed_open: Vec<(ServiceKey, Vec<SocketAddr>)>,
    /// What the kernel rejected; everything else was applied.
    pub failure: Option<ControllerError>,
}

impl Controller {
    /// Adopts the front end's current state in the kernel. If `is_probed` is false, all servers
    /// start in use, because without probes none could come back.
    ///
    /// # Errors
    /// The kernel can't be queried.
    pub(crate) fn new(
        frontend: Frontend,
        drained: Drained,
        is_probed: bool,
        now: Moment,
    ) -> Result<Self, ControllerError> {
        let mut data_plane = DataPlane::open(frontend.plane)?;
        let mut owned: BTreeSet<_> = frontend.services.keys().copied().collect();
        let mut kernel = data_plane.observe(&owned, [])?;
        let previous_services = previous_services(&frontend, &kernel, &mut data_plane)?;
        owned.extend(previous_services);
        if !is_probed {
            kernel = KernelState::default();
        }
        let mut controller = Self {
            policy: policy(&frontend),
            groups: BTreeMap::new(),
            owned,
            routes: SourceRoutes::default(),
            wrong_sources: BTreeMap::new(),
            data_plane,
            applied: None,
            applied_routes: None,
            observed: KernelState::default(),
            failed_open: Vec::new(),
            connection_counts: ConnectionCounts::default(),
            drained,
            frontend: Frontend::default(),
        };
        controller.set_frontend(frontend, &kernel, now);
        Ok(controller)
    }

    /// The data plane mode.
    pub(crate) fn plane(&self) -> PlaneChoice {
        self.data_plane.plane()
    }

    /// The declared front end.
    pub(crate) fn frontend(&self) -> &Frontend {
        &self.frontend
    }

    /// Sets the manually drained servers.
    pub(crate) fn drain(&mut self, drained: Drained, now: Moment) {
        self.drained = drained;
        for group in self.groups.values_mut() {
            group.drain(&self.drained, now);
        }
    }

    /// Applies a new configuration. Remaining servers keep their health, and removed ones keep
    /// their connections for a while. The data plane mode does not change.
    pub(crate) fn reload(&mut self, frontend: Frontend, now: Moment) {
        self.owned.extend(frontend.services.keys());
        // If the kernel can't be queried, its last state will do. The next reconciliation reports
        // the failure.
        let kernel = self.data_plane.observe(&self.owned, []);
        let kernel = kernel.unwrap_or_else(|_| self.observed.clone());
        self.set_frontend(frontend, &kernel, now);
    }

    /// All servers that should be probed.
    pub(crate) fn servers(&self) -> BTreeSet<SocketAddr> {
        let groups = self.groups.values();
        groups
            .flat_map(|group| group.servers().map(|(address, _)| address))
            .collect()
    }

    fn set_frontend(&mut self, frontend: Frontend, kernel: &KernelState, now: Moment) {
        self.owned.extend(frontend.services.keys());
        self.groups
            .retain(|key, _| frontend.services.contains_key(key));
        for (key, service) in &frontend.services {
            let group = self.groups.entry(*key).or_default();
            let known: Vec<_> = group.servers().map(|(address, _)| address).collect();
            for address in known
                .into_iter()
                .filter(|address| !service.servers.contains_key(address))
            {
                group.leave(address, now);
            }
            let in_kernel = kernel.services.get(key);
            // Drain servers that were leaving when the controller stopped, and those that were
            // removed from the file since.
            let is_first = self.applied.is_none();
            for (address, server) in in_kernel.into_iter().flat_map(|it| &it.servers) {
                let is_known = group.server(*address).is_some();
                if (server.weight == 0 || is_first)
                    && !is_known
                    && !service.servers.contains_key(address)
                {
                    group.add(*address, InitialState::Draining, now);
                    group.leave(*address, now);
                }
            }
            // After a reboot the table is empty, and all servers start in use.
            let is_fresh_start = !in_kernel.is_some_and(KernelService::is_usable);
            for address in service.servers.keys() {
                let server = in_kernel.and_then(|it| it.servers.get(address));
                let start = match server {
                    _ if is_fresh_start => InitialState::InUse,
                    Some(server) if server.weight > 0 => InitialState::InUse,
                    Some(_) => InitialState::Draining,
                    None => InitialState::Out,
                };
                group.add(*address, start, now);
            }
            group.drain(&self.drained, now);
        }
        self.policy = policy(&frontend);
        self.frontend = frontend;
    }

    /// Records a probe result. Returns the health transition, if any, for each service with that
    /// server.
    pub(crate) fn observe(
        &mut self,
        address: SocketAddr,
        outcome: &Outcome,
        now: Moment,
    ) -> Vec<(ServiceKey, Transition)> {
        let policy = self.policy;
        let groups = self.groups.iter_mut();
        let changes = groups.filter_map(|(key, group)| {
            Some((*key, group.observe(address, outcome, now, &policy)?))
        });
        changes.collect()
    }

    /// True if the current health calls for a different table than the last one applied. Most probe
    /// results after a start do not.
    pub(crate) fn needs_update(&mut self, now: Moment) -> bool {
        let observed = std::mem::take(&mut self.observed);
        let mut result = ReconcileOutcome::default();
        // The connection counts predate the last change, so their effect on drains must be
        // discarded.
        let groups = self.groups.clone();
        let effective_frontend = self.effective_frontend(&observed, now, &mut result);
        (self.observed, self.groups) = (observed, groups);
        self.applied.as_ref() != Some(&effective_frontend) || result.failed_open != self.failed_open
    }

    /// Brings the kernel in sync, applying as many changes as it accepts.
    ///
    /// # Errors
    /// The kernel can't be queried.
    pub(crate) fn reconcile(&mut self, now: Moment) -> Result<ReconcileOutcome, ControllerError> {
        let routes = self.data_plane.sources(&self.frontend);
        self.routes.update(&self.frontend, routes.ok());
        let probe = desired_state(&self.frontend, self.plane(), self.routes.clone());
        let kernel = self.data_plane.observe(&self.owned, probe.sysctls.keys())?;
        let mut result = ReconcileOutcome::default();
        if self.plane() == PlaneChoice::Nft {
            let draining = self
                .applied
                .as_ref()
                .is_some_and(|it| !draining(it).is_empty());
            let services = self.frontend.services.keys().copied().collect();
            self.connection_counts
                .refresh(&mut self.data_plane, &services, draining, now);
        }
        let effective_frontend = self.effective_frontend(&kernel, now, &mut result);
        let wanted = desired_state(&effective_frontend, self.plane(), self.routes.clone());
        let mut owned = self.owned.clone();
        if self.plane() == PlaneChoice::Nft {
            owned.extend(kernel.services.keys());
        }
        result.foreign_services = kernel
            .services
            .keys()
            .filter(|key| !owned.contains(key))
            .count();
        let operations = plan(&wanted, &kernel, &owned);
        self.observed = kernel;
        if !operations.is_empty() {
            let applied = self.data_plane.apply(self.observed.clone(), &operations);
            result.failure = applied.err();
        }
        let is_repair = self.applied.as_ref() == Some(&effective_frontend)
            && self.applied_routes.as_ref() == Some(&self.routes);
        if is_repair && result.failure.is_none() {
            result.repairs = operations;
        }
        self.applied_routes = result.failure.is_none().then(|| self.routes.clone());
        if result.failure.is_none() {
            self.owned = self.frontend.services.keys().copied().collect();
        }
        let applied = match result.failure {
            None => wanted.masqueraded.clone(),
            Some(_) => self.masqueraded(&wanted),
        };
        self.wrong_sources = self.routes.wrong_sources(&applied);
        let taken = conflicts(&wanted, &self.observed).pop();
        let taken = taken.map(|(vip, link)| ControllerError::VipIsAddress { vip, link });
        result.failure = result.failure.or(taken);
        let before = self.applied.as_ref().map(draining).unwrap_or_default();
        if !draining(&effective_frontend).is_subset(&before) {
            self.connection_counts.begin_drain();
        }
        self.applied = Some(effective_frontend);
        self.failed_open.clone_from(&result.failed_open);
        Ok(result)
    }

    /// The services that the kernel actually masquerades, after it rejected a change.
    fn masqueraded(&mut self, wanted: &DesiredState) -> BTreeSet<ServiceKey> {
        if wanted.masqueraded.is_empty() {
            return BTreeSet::new();
        }
        let kernel = self.data_plane.observe(&self.owned, wanted.sysctls.keys());
        let kernel = kernel.unwrap_or_else(|_| self.observed.clone());
        masqueraded_services(&kernel, self.plane())
    }

    /// Source addresses from which certain servers must be probed, so that probes see what clients
    /// see.
    pub(super) fn wrong_sources(&self) -> &BTreeMap<SocketAddr, IpAddr> {
        &self.wrong_sources
    }

    /// The servers of a service: all of them, and the ready ones.
    pub(super) fn known_and_ready(
        &self,
        key: ServiceKey,
    ) -> (BTreeSet<SocketAddr>, BTreeSet<SocketAddr>) {
        let group = self.groups.get(&key);
        let known = group.into_iter().flat_map(Group::servers);
        let ready = known
            .clone()
            .filter(|(_, server)| server.health() == Health::Up);
        let ready = ready.map(|(address, _)| address).collect();
        (known.map(|(address, _)| address).collect(), ready)
    }

    /// The current state of every service and server.
    pub(super) fn view(&self, now: Moment) -> Vec<ServiceView> {
        let services = self.frontend.services.values();
        let views = services.map(|service| {
            let group = self.groups.get(&service.key);
            let servers = group.into_iter().flat_map(Group::servers);
            let servers = servers
                .map(|(address, server)| self.server_view(service.key, address, server, now));
            ServiceView {
                key: service.key,
                scheduler: service.settings.scheduler,
                servers: servers.collect(),
            }
        });
        views.collect()
    }

    fn server_view(
        &self,
        key: ServiceKey,
        address: SocketAddr,
        server: &Server,
        now: Moment,
    ) -> ServerView {
        let applied = self.applied.as_ref().and_then(|it| it.services.get(&key));
        let in_kernel = self.observed.services.get(&key);
        let in_kernel = in_kernel.and_then(|it| it.servers.get(&address));
        let counters = in_kernel.filter(|_| self.plane() == PlaneChoice::Ipvs);
        let connection_counts = |it| self.connection_counts.get(key, address, it, self.plane());
        ServerView {
            address,
            name: self
                .frontend
                .names
                .get(&address.ip())
                .map(ToString::to_string),
            health: server.health(),
            health_duration: now.saturating_sub(server.since()),
            manual_drain: server
                .manual_drain_duration(now)
                .filter(|_| !server.is_leaving()),
            leaving: server.is_leaving(),
            weight: applied
                .and_then(|it| it.servers.get(&address))
                .map(|it| it.weight),
            connections: in_kernel.and_then(connection_counts),
            counters: counters.map(|it| it.counters),
            last_error: server
                .last_error()
                .map(|(text, when)| (text.to_owned(), now.saturating_sub(when))),
        }
    }

    /// The front end with its servers and weights adjusted for health.
    fn effective_frontend(
        &mut self,
        kernel: &KernelState,
        now: Moment,
        result: &mut ReconcileOutcome,
    ) -> Frontend {
        let mut effective_frontend = self.frontend.clone();
        let plane = self.plane();
        for (key, service) in &mut effective_frontend.services {
            let Some(group) = self.groups.get_mut(key) else {
                continue;
            };
            let declared = service
                .servers
                .iter()
                .map(|(address, server)| (*address, server.weight))
                .collect();
            let in_kernel = kernel.services.get(key);
            let in_kernel = in_kernel.into_iter().flat_map(|it| &it.servers);
            let active = in_kernel.filter_map(|(address, server)| {
                let left = self
                    .connection_counts
                    .remaining(*key, *address, server, plane);
                Some((*address, left?))
            });
            let active = active.collect();
            let allocation = group.allocate(&declared, &active, now, &self.policy);
            if allocation.failed_open {
                let used = allocation.weights.iter().filter(|(_, weight)| **weight > 0);
                let is_drained_but_ready = |address: &SocketAddr| {
                    let server = group.server(*address);
                    server.is_some_and(|it| it.is_manually_drained() && it.health() == Health::Up)
                };
                let drained_in_use = used
                    .map(|(address, _)| *address)
                    .filter(is_drained_but_ready);
                result.failed_open.push((*key, drained_in_use.collect()));
            }
            let declared = std::mem::take(&mut service.servers);
            let in_kernel = kernel.services.get(key);
            for (address, weight) in allocation.weights {
                // A server that is no longer declared keeps its forwarding method from the kernel.
                let forward = declared.get(&address).map(|it| it.forward).or_else(|| {
                    let server = in_kernel?.servers.get(&address)?;
                    Some(server.forward.unwrap_or_default())
                });
                let server = forward.map(|forward| RealServer { weight, forward });
                service
                    .servers
                    .extend(server.map(|server| (address, server)));
            }
        }
        effective_frontend
    }
}

/// Finds services of a previous virtual address that was changed while the controller was not
/// running. Such a service has a route of ours and a server that is still declared. An unrelated
/// front end on this node has different servers.
fn previous_services(
    frontend: &Frontend,
    kernel: &KernelState,
    data_plane: &mut DataPlane,
) -> Result<Vec<ServiceKey>, ControllerError> {
    let is_routed = |key: &&ServiceKey| {
        let route = kernel.routes.get(&key.vip);
        route.is_some_and(VipRoute::is_ours) && !frontend.services.contains_key(key)
    };
    let candidates: BTreeSet<_> = kernel.services.keys().filter(is_routed).copied().collect();
    if candidates.is_empty() {
        return Ok(Vec::new());
    }
    let in_kernel = data_plane.observe(&candidates, [])?;
    let declared = |address: &SocketAddr| {
        let mut services = frontend.services.values();
        services.any(|service| service.servers.contains_key(address))
    };
    let previous_services = candidates.into_iter().filter(|key| {
        let service = in_kernel.services.get(key);
        service.is_some_and(|service| service.servers.keys().any(declared))
    });
    Ok(previous_services.collect())
}

fn policy(frontend: &Frontend) -> Policy {
    Policy {
        fall: frontend.probe.fall,
        drain: frontend.drain,
        fail_closed: frontend.fail_closed,
        ..Policy::default()
    }
}
