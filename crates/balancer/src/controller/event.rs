//! Events of the reconcile loop. Only changes are reported.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use etcdha_model::{PlaneChoice, ServiceKey};

use super::drift_source::DriftSource;
use super::health::Transition;
use super::reconcile::{ControllerError, ReconcileOutcome};

/// An event that is worth logging.
#[derive(Clone, Debug)]
pub enum Event {
    /// The controller has started.
    Started {
        /// The data plane mode.
        plane: PlaneChoice,
        /// Number of servers.
        servers: usize,
    },
    /// A server's health changed.
    Health {
        service: ServiceKey,
        server: SocketAddr,
        /// The old and the new state.
        change: Transition,
    },
    /// Another program changed the kernel's state, and it was repaired.
    Repaired {
        /// The first change that was needed.
        first: String,
        /// Total number of changes.
        changes: usize,
        /// The probable source of the drift.
        drift_source: DriftSource,
    },
    /// A service has no healthy server, so others are tried.
    FailedOpen {
        service: ServiceKey,
        /// Manually drained servers that are ready and now serve as a fallback.
        drained_in_use: Vec<SocketAddr>,
    },
    /// A service has a healthy server again.
    Recovered(ServiceKey),
    /// Servers are ready, but clients on this node can't reach them, or not reliably.
    Blocked {
        service: ServiceKey,
        /// The cause, as far as it is known.
        why: String,
    },
    /// Clients can reach the service again.
    Unblocked(ServiceKey),
    /// Updating the kernel failed; it will be retried.
    KernelFailed(String),
    /// Updating the kernel works again.
    KernelRecovered,
    /// A new configuration is active.
    Reloaded,
    /// A changed file was rejected.
    Rejected(String),
    /// A file is unusable; the controller runs without it until it is fixed.
    Unusable(String),
    /// The new complete set of manually drained servers.
    Drained(Vec<SocketAddr>),
    /// The status server could not listen; it will be retried.
    NotListening {
        /// The listen address.
        address: SocketAddr,
        /// The error.
        why: String,
        /// False for a retry.
        first: bool,
    },
    /// The status server is now listening.
    Listening(SocketAddr),
}

/// Turns reconcile results into events, reporting a lasting condition only once.
#[derive(Default)]
pub(super) struct EventLog {
    failing: Option<String>,
    /// Services without a healthy server, each with the drained servers that serve it.
    failed_open: BTreeMap<ServiceKey, Vec<SocketAddr>>,
}

impl EventLog {
    pub(super) fn record_result(
        &mut self,
        plane: PlaneChoice,
        record_result: &ReconcileOutcome,
    ) -> Vec<Event> {
        let mut events = match &record_result.failure {
            Some(error) => self.record_failure(error),
            None => self
                .failing
                .take()
                .map(|_| Event::KernelRecovered)
                .into_iter()
                .collect(),
        };
        events.extend(record_result.repairs.first().map(|first| Event::Repaired {
            first: first.to_string(),
            changes: record_result.repairs.len(),
            drift_source: DriftSource::find(
                plane,
                &record_result.repairs,
                record_result.foreign_services,
            ),
        }));
        let failed_open: BTreeMap<_, _> = record_result.failed_open.iter().cloned().collect();
        let changed = failed_open.iter();
        let changed = changed
            .filter(|(key, drained_in_use)| self.failed_open.get(key) != Some(drained_in_use));
        events.extend(changed.map(|(key, drained_in_use)| Event::FailedOpen {
            service: *key,
            drained_in_use: drained_in_use.clone(),
        }));
        let recovered = self
            .failed_open
            .keys()
            .filter(|key| !failed_open.contains_key(key));
        events.extend(recovered.copied().map(Event::Recovered));
        self.failed_open = failed_open;
        events
    }

    pub(super) fn record_failure(&mut self, error: &ControllerError) -> Vec<Event> {
        let mut text = error.to_string();
        let mut cause = std::error::Error::source(error);
        while let Some(error) = cause {
            text = format!("{text}: {error}");
            cause = error.source();
        }
        if self.failing.as_ref() == Some(&text) {
            return Vec::new();
        }
        self.failing = Some(text.clone());
        vec![Event::KernelFailed(text)]
    }
}
