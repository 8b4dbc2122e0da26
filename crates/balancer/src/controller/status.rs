//! Status that the reconcile loop shares with the HTTP server.
//!
//! Invariant: it holds a fixed amount of data for each currently declared server, so it does not
//! grow over time.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use etcdha_host::machine;
use etcdha_model::{PlaneChoice, Scheduler, ServiceKey};
use jiff::Timestamp;
use tokio::sync::Notify;

use super::event::Event;
use super::health::{Health, Moment};
use super::history::Cell;
use super::probe::ProbeResult;
use super::probe_stats::ProbeStats;
use super::report::RepairReport;
use crate::dataplane::Counters;

/// How long the loop may overrun its interval before it counts as stuck. A tick blocks only on
/// netlink, which has a timeout of five seconds per request.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The controller's status, shared between the reconcile loop and the HTTP server.
pub struct SharedStatus {
    lock: Mutex<Status>,
    /// Notified whenever a client has fetched the report.
    pub report_requests: Notify,
}

/// The data behind the mutex.
#[derive(Clone, Debug)]
pub(super) struct Status {
    pub(super) started_at: Timestamp,
    pub(super) node: String,
    /// Deadline for the loop's next iteration.
    deadline: Instant,
    pub(super) plane: PlaneChoice,
    pub(super) services: Vec<ServiceView>,
    /// When `services` was last updated.
    pub(super) updated_at: Instant,
    pub(super) probes: BTreeMap<SocketAddr, ProbeStats>,
    /// Number of transitions to ready, unready and dead.
    pub(super) transitions: BTreeMap<(ServiceKey, SocketAddr), [u64; 3]>,
    pub(super) failed_open: BTreeMap<ServiceKey, Timestamp>,
    pub(super) fail_opens: u64,
    /// Services that clients on this node can't reach: since when, and why.
    pub(super) blocked: BTreeMap<ServiceKey, (Timestamp, String)>,
    pub(super) repairs: BTreeMap<&'static str, u64>,
    pub(super) last_repair: Option<RepairReport>,
    pub(super) kernel_error: Option<String>,
    pub(super) reconcile_failures: u64,
    pub(super) config: ConfigStatus,
    pub(super) listen_failures: u64,
}

/// Status of the configuration.
#[derive(Clone, Debug, Default)]
pub(super) struct ConfigStatus {
    pub(super) hash: String,
    pub(super) loaded: Timestamp,
    /// Time of the last reload attempt.
    pub(super) last_attempt: Timestamp,
    pub(super) error: Option<String>,
    pub(super) accepted: u64,
    pub(super) rejected: u64,
}

/// A virtual service as the controller sees it.
#[derive(Clone, Debug)]
pub(super) struct ServiceView {
    pub(super) key: ServiceKey,
    pub(super) scheduler: Scheduler,
    pub(super) servers: Vec<ServerView>,
}

/// A backend server as the controller sees it.
#[derive(Clone, Debug)]
pub(super) struct ServerView {
    pub(super) address: SocketAddr,
    /// Its host name, if the configuration has one.
    pub(super) name: Option<String>,
    pub(super) health: Health,
    /// How long it has been in this health state.
    pub(super) health_duration: Duration,
    /// How long it has been manually drained.
    pub(super) manual_drain: Option<Duration>,
    /// True if it was removed from the configuration and only keeps its existing connections.
    pub(super) leaving: bool,
    /// Its weight in the kernel; `None` if it is not in the table.
    pub(super) weight: Option<u32>,
    /// Established connections, and connections that are opening or closing.
    pub(super) connections: Option<(u32, u32)>,
    pub(super) counters: Option<Counters>,
    /// Its last probe error, and how long ago that was.
    pub(super) last_error: Option<(String, Duration)>,
}

/// An empty status.
impl Default for SharedStatus {
    fn default() -> Self {
        let now = Timestamp::now();
        let lock = Status {
            started_at: now,
            node: machine::name(),
            deadline: Instant::now() + STALL_TIMEOUT,
            plane: PlaneChoice::Auto,
            services: Vec::new(),
            updated_at: Instant::now(),
            probes: BTreeMap::new(),
            transitions: BTreeMap::new(),
            failed_open: BTreeMap::new(),
            fail_opens: 0,
            blocked: BTreeMap::new(),
            repairs: BTreeMap::from([("kube-proxy", 0), ("unknown", 0)]),
            last_repair: None,
            kernel_error: None,
            reconcile_failures: 0,
            config: ConfigStatus::default(),
            listen_failures: 0,
        };
        Self {
            lock: Mutex::new(lock),
            report_requests: Notify::new(),
        }
    }
}

impl SharedStatus {
    /// Locks the data. Poisoning is ignored, because each field is written in one piece.
    pub(super) fn lock(&self) -> MutexGuard<'_, Status> {
        self.lock.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// True unless the loop has missed its deadline.
    pub(super) fn is_alive(&self) -> bool {
        Instant::now() < self.lock().deadline
    }
}

impl Status {
    /// Records that the loop is alive and will run again within `pause`.
    pub(super) fn heartbeat(&mut self, pause: Duration) {
        self.deadline = Instant::now() + pause + STALL_TIMEOUT;
    }

    /// Records a probe result.
    pub(super) fn record_probe(&mut self, server: SocketAddr, record_probe: &ProbeResult) {
        self.probes.entry(server).or_default().record(record_probe);
    }

    /// Publishes the current state of the services, and forgets servers that are no longer
    /// declared.
    pub(super) fn publish(&mut self, plane: PlaneChoice, services: Vec<ServiceView>, now: Moment) {
        (self.plane, self.services, self.updated_at) = (plane, services, Instant::now());
        let record_config = self.services.iter().flat_map(|service| {
            let servers = service.servers.iter();
            servers.map(|server| (service.key, server.address))
        });
        let record_config: BTreeSet<_> = record_config.collect();
        let keys: BTreeSet<_> = self.services.iter().map(|it| it.key).collect();
        self.blocked.retain(|key, _| keys.contains(key));
        let servers: BTreeSet<_> = record_config.iter().map(|(_, address)| *address).collect();
        self.transitions
            .retain(|place, _| record_config.contains(place));
        self.probes.retain(|address, _| servers.contains(address));
        for server in self.services.iter().flat_map(|it| &it.servers) {
            let cell = Cell::of(server.health, server.manual_drain.is_some());
            let updated_at = self.probes.entry(server.address).or_default();
            updated_at.history.record(now, cell);
        }
    }

    /// Records an event.
    pub(super) fn record_event(&mut self, event: &Event, now: Timestamp) {
        match event {
            Event::Health {
                service,
                server,
                change,
            } => {
                let counts = self.transitions.entry((*service, *server)).or_default();
                let index = match change.to {
                    Health::Up => 0,
                    Health::Unready => 1,
                    Health::Dead | Health::Unknown => 2,
                };
                if let Some(count) = counts.get_mut(index) {
                    *count += 1;
                }
            }
            Event::Repaired {
                first,
                drift_source: culprit,
                ..
            } => {
                *self.repairs.entry(culprit.label()).or_default() += 1;
                self.last_repair = Some(RepairReport {
                    time: now,
                    what: first.clone(),
                    culprit: culprit.label().to_owned(),
                });
            }
            // Only the set of fallback servers changed, so this is not a new fail-open.
            Event::FailedOpen { service, .. } if self.failed_open.contains_key(service) => {}
            Event::FailedOpen { service, .. } => {
                self.failed_open.insert(*service, now);
                self.fail_opens += 1;
            }
            Event::Blocked { service, why } => {
                self.blocked.insert(*service, (now, why.clone()));
            }
            Event::Unblocked(service) => drop(self.blocked.remove(service)),
            Event::Recovered(key) => drop(self.failed_open.remove(key)),
            Event::KernelFailed(why) => self.kernel_error = Some(why.clone()),
            Event::KernelRecovered => self.kernel_error = None,
            Event::Rejected(why) | Event::Unusable(why) => {
                self.config.error = Some(why.clone());
                self.config.last_attempt = now;
                self.config.rejected += 1;
            }
            Event::Reloaded => self.config.accepted += 1,
            Event::NotListening { .. } => self.listen_failures += 1,
            Event::Started { .. } | Event::Drained(_) | Event::Listening(_) => {}
        }
    }

    /// Records that a configuration is now active.
    pub(super) fn record_config(&mut self, hash: String, now: Timestamp) {
        self.config = ConfigStatus {
            hash,
            loaded: now,
            last_attempt: now,
            error: None,
            ..self.config.clone()
        };
    }
}
