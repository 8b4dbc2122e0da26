//! The reconcile loop, which connects the probes to the kernel.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use etcdha_host::http::keep_alive::TlsTrust;
use etcdha_model::{Frontend, ServiceKey};
use jiff::Timestamp;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::event::{Event, EventLog};
use super::health::Moment;
use super::kernel_watch::watch_kernel;
use super::probe::{ProbeResult, Sources, watch};
use super::reconcile::{Controller, ControllerError, ReconcileOutcome};
use super::status::SharedStatus;
use super::telemetry::serve;
use super::vip_prober::VipProber;
use crate::dataplane::VipProbeResult;

/// Manually drained servers, each with how long it has been drained already.
pub type Drained = BTreeMap<SocketAddr, Duration>;

/// The controller's configuration: the front end, and what its probes trust.
pub struct ControllerConfig {
    /// The front end.
    pub frontend: Frontend,
    /// TLS trust for the probes. Without it no probes run and every server counts as healthy,
    /// because a node must reach its apiservers even if one of its own certificates is broken.
    pub trust: Option<TlsTrust>,
    /// A hash that identifies this configuration.
    pub hash: String,
}

/// An update sent to the loop from outside.
pub enum Change {
    /// There is a new configuration.
    Config(Box<ControllerConfig>),
    /// The new complete set of manually drained servers.
    Drained(Drained),
    /// A changed file was rejected.
    Rejected(String),
    /// A file was already unusable at startup, and the controller runs without it.
    Unusable(String),
}

/// Capacity of the channel for changes.
const CHANGE_CAPACITY: usize = 4;

/// The running probe tasks.
struct Probes {
    running: BTreeMap<SocketAddr, JoinHandle<()>>,
    /// TLS trust for the probes; without it none run.
    trust: Option<TlsTrust>,
    /// The source addresses from which certain servers are probed.
    sources: Sources,
    results: mpsc::UnboundedSender<(SocketAddr, ProbeResult)>,
}

impl Probes {
    /// Restarts probing for exactly these servers with these settings, or for none without `trust`.
    fn set(
        &mut self,
        servers: BTreeSet<SocketAddr>,
        frontend: &Frontend,
        trust: Option<&TlsTrust>,
    ) {
        // New probe settings or a replaced certificate require new tasks.
        self.retain(&BTreeSet::new());
        self.trust = trust.cloned();
        let Some(trust) = trust else { return };
        for server in servers {
            let probe = watch(
                server,
                frontend.probe.clone(),
                trust.clone(),
                self.sources.clone(),
                self.results.clone(),
            );
            self.running.insert(server, tokio::spawn(probe));
        }
    }

    /// Stops probing all servers but these.
    fn retain(&mut self, servers: &BTreeSet<SocketAddr>) {
        self.running.retain(|server, probe| {
            let stays = servers.contains(server);
            if !stays {
                probe.abort();
            }
            stays
        });
    }
}

impl Drop for Probes {
    fn drop(&mut self) {
        self.retain(&BTreeSet::new());
    }
}

/// Where the loop publishes its status.
pub struct StatusOutput {
    /// The shared status.
    pub status: Arc<SharedStatus>,
    /// The address on which to serve it over HTTP, if any.
    pub listen: Option<SocketAddr>,
}

/// Runs the controller until `shutdown` completes, and leaves the kernel's state in place. Updates
/// arrive through `changes`.
///
/// # Errors
/// The kernel can't be queried at startup.
pub async fn run(
    declared: ControllerConfig,
    drained: Drained,
    output: StatusOutput,
    mut changes: mpsc::Receiver<Change>,
    shutdown: impl Future<Output = ()>,
    emit: impl FnMut(Event),
) -> Result<(), ControllerError> {
    let (send, mut probe_results) = mpsc::unbounded_channel();
    let (event_sender, mut server_events) = mpsc::unbounded_channel();
    let _server = output.listen.map(|address| {
        let event_sender = move |event| drop(event_sender.send(event));
        AbortOnDrop(tokio::spawn(serve(
            address,
            output.status.clone(),
            event_sender,
        )))
    });
    let (vip_sender, mut vip_results) = mpsc::unbounded_channel();
    let vip_prober = VipProber::new(vip_sender);
    let mut state = LoopState::start(declared, drained, output.status, (send, vip_prober), emit)?;
    let mut notifications = watch_kernel(state.controller.frontend());
    let mut ticks = ticks(state.controller.frontend());
    tokio::pin!(shutdown);
    loop {
        tokio::select! {
            biased;
            () = &mut shutdown => return Ok(()),
            Some(change) = changes.recv() => {
                let declared = matches!(change, Change::Config(_));
                state.on_change(change);
                if declared {
                    ticks = self::ticks(state.controller.frontend());
                    notifications = watch_kernel(state.controller.frontend());
                }
            }
            Some(event) = server_events.recv() => state.emit(event),
            Some(first) = probe_results.recv() => {
                // At startup and in a network outage, many results arrive together. Batch them, so
                // that the kernel is queried only once.
                let mut all = vec![first];
                while let Ok(next) = probe_results.try_recv() {
                    all.push(next);
                }
                state.on_probe_results(all);
            }
            Some(answer) = vip_results.recv() => state.on_vip_probe_result(&answer),
            Some(()) = notifications.recv() => state.reconcile(),
            _ = ticks.tick() => state.reconcile(),
        }
    }
}

/// A task that is aborted on drop.
struct AbortOnDrop(JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Creates the channel for changes.
pub fn change_channel() -> (mpsc::Sender<Change>, mpsc::Receiver<Change>) {
    mpsc::channel(CHANGE_CAPACITY)
}

fn ticks(frontend: &Frontend) -> tokio::time::Interval {
    let mut ticks = interval(frontend.probe.interval.max(Duration::from_millis(50)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Mutable state of the reconcile loop.
struct LoopState<T> {
    began: Instant,
    controller: Controller,
    log: EventLog,
    probes: Probes,
    vip_prober: VipProber,
    status: Arc<SharedStatus>,
    emit: T,
}

impl<T: FnMut(Event)> LoopState<T> {
    fn start(
        declared: ControllerConfig,
        drained: Drained,
        status: Arc<SharedStatus>,
        (probe_results, vip_prober): (mpsc::UnboundedSender<(SocketAddr, ProbeResult)>, VipProber),
        emit: T,
    ) -> Result<Self, ControllerError> {
        let mut state = Self {
            began: Instant::now(),
            controller: Controller::new(
                declared.frontend,
                drained,
                declared.trust.is_some(),
                Moment::ZERO,
            )?,
            log: EventLog::default(),
            probes: Probes {
                running: BTreeMap::new(),
                trust: None,
                sources: Sources::default(),
                results: probe_results,
            },
            vip_prober,
            status,
            emit,
        };
        let facts = |state: &Self| {
            let mut facts = state.status.lock();
            facts.record_config(declared.hash, Timestamp::now());
        };
        facts(&state);
        state.reconcile();
        let frontend = state.controller.frontend();
        let servers = state.controller.servers();
        let count = servers.len();
        state.probes.set(servers, frontend, declared.trust.as_ref());
        state.emit(Event::Started {
            plane: state.controller.plane(),
            servers: count,
        });
        Ok(state)
    }

    fn now(&self) -> Moment {
        self.began.elapsed()
    }

    fn emit(&mut self, event: Event) {
        self.status.lock().record_event(&event, Timestamp::now());
        (self.emit)(event);
    }

    fn on_change(&mut self, on_change: Change) {
        let now = self.now();
        match on_change {
            Change::Config(declared) => {
                let declared = *declared;
                self.controller.reload(declared.frontend, now);
                let servers = self.controller.servers();
                self.probes
                    .set(servers, self.controller.frontend(), declared.trust.as_ref());
                let status = self.status.clone();
                status.lock().record_config(declared.hash, Timestamp::now());
                self.emit(Event::Reloaded);
            }
            Change::Drained(drained) => {
                let servers = drained.keys().copied().collect();
                self.controller.drain(drained, now);
                self.emit(Event::Drained(servers));
            }
            Change::Rejected(why) => return self.emit(Event::Rejected(why)),
            Change::Unusable(why) => return self.emit(Event::Unusable(why)),
        }
        self.reconcile();
    }

    fn on_probe_results(&mut self, all: Vec<(SocketAddr, ProbeResult)>) {
        let mut changed = false;
        for (server, on_probe_results) in all {
            let changes = self
                .controller
                .observe(server, &on_probe_results.outcome, self.now());
            self.status.lock().record_probe(server, &on_probe_results);
            changed |= !changes.is_empty();
            for (service, on_change) in changes {
                self.emit(Event::Health {
                    service,
                    server,
                    change: on_change,
                });
            }
        }
        let now = self.now();
        if changed && self.controller.needs_update(now) {
            self.reconcile();
        } else if changed {
            self.publish();
        }
    }

    fn on_vip_probe_result(&mut self, answer: &(ServiceKey, VipProbeResult)) {
        let now = self.now();
        if let Some(event) = self.vip_prober.record(&self.controller, answer, now) {
            self.emit(event);
        }
    }

    fn publish(&mut self) {
        let now = self.now();
        let view = self.controller.view(now);
        self.status
            .lock()
            .publish(self.controller.plane(), view, now);
    }

    fn reconcile(&mut self) {
        let result = self.controller.reconcile(self.now());
        if !matches!(&result, Ok(ReconcileOutcome { failure: None, .. })) {
            self.status.lock().reconcile_failures += 1;
        }
        let events = match result {
            Ok(result) => self.log.record_result(self.controller.plane(), &result),
            Err(error) => self.log.record_failure(&error),
        };
        self.emit_all(events);
        // Servers that were removed from the configuration may have finished draining.
        self.probes.retain(&self.controller.servers());
        self.probes.sources.set(self.controller.wrong_sources());
        if let Some(trust) = &self.probes.trust {
            self.vip_prober
                .send_due(&self.controller, trust, self.began.elapsed());
        }
        self.publish();
        let pause = self.controller.frontend().probe.interval;
        self.status.lock().heartbeat(pause);
    }

    fn emit_all(&mut self, events: Vec<Event>) {
        for event in events {
            self.emit(event);
        }
    }
}
