//! Builds the status report from the shared status.

use std::time::Duration;

use jiff::Timestamp;

use super::health::Health;
use super::report::{
    API_VERSION, ConfigReport, ControllerReport, KIND, ServerReport, ServiceReport,
};
use super::status::{ServerView, ServiceView, Status};

impl Status {
    /// Builds the report.
    pub(super) fn report(&self, now: Timestamp) -> ControllerReport {
        let services = self.services.iter();
        ControllerReport {
            api_version: API_VERSION.to_owned(),
            kind: KIND.to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            node: self.node.clone(),
            time: now,
            since: self.started_at,
            plane: self.plane.as_str().to_owned(),
            kernel_error: self.kernel_error.clone(),
            repaired: self.repairs.values().sum(),
            last_repair: self.last_repair.clone(),
            config: ConfigReport {
                hash: self.config.hash.clone(),
                loaded: self.config.loaded,
                error: self.config.error.clone(),
            },
            services: services.map(|it| self.service(it, now)).collect(),
        }
    }

    fn service(&self, view: &ServiceView, now: Timestamp) -> ServiceReport {
        let ready =
            |it: &&ServerView| it.health == Health::Up && it.manual_drain.is_none() && !it.leaving;
        ServiceReport {
            address: view.key.to_string(),
            scheduler: view.scheduler.as_str().to_owned(),
            ready: view.servers.iter().filter(ready).count(),
            failed_open: self.failed_open.get(&view.key).copied(),
            blocked: self.blocked.get(&view.key).map(|(_, why)| why.clone()),
            blocked_since: self.blocked.get(&view.key).map(|(since, _)| *since),
            servers: view.servers.iter().map(|it| self.server(it, now)).collect(),
        }
    }

    fn server(&self, view: &ServerView, now: Timestamp) -> ServerReport {
        let probes = self.probes.get(&view.address);
        // The view may be a tick old.
        let age = self.updated_at.elapsed();
        let before = |lasted: Duration| earlier(now, lasted + age);
        let (active, inactive) = view.connections.unzip();
        ServerReport {
            address: view.address.to_string(),
            name: view.name.clone(),
            state: view.state().to_owned(),
            health: view.health.as_str().to_owned(),
            by_hand: view.manual_drain.is_some(),
            since: before(view.manual_drain.unwrap_or(view.health_duration)),
            weight: view.weight,
            active,
            inactive,
            connections: view.counters.map(|it| it.connections),
            bytes_in: view.counters.map(|it| it.bytes_in),
            bytes_out: view.counters.map(|it| it.bytes_out),
            probe_seconds: probes.and_then(|it| it.last).map(|it| it.as_secs_f64()),
            last_error: view.last_error.as_ref().map(|(text, _)| text.clone()),
            last_error_time: view.last_error.as_ref().map(|(_, ago)| before(*ago)),
            history: probes.map(|it| it.history.letters()).unwrap_or_default(),
        }
    }
}

impl ServerView {
    /// The server's state in one word.
    pub(super) fn state(&self) -> &'static str {
        match (
            self.manual_drain.is_some() || self.leaving,
            self.health,
            self.weight,
        ) {
            (true, _, Some(_)) => "draining",
            (true, _, None) => "drained",
            (false, Health::Unready, Some(0)) => "draining",
            (false, health, _) => health.as_str(),
        }
    }
}

fn earlier(now: Timestamp, lasted: Duration) -> Timestamp {
    now.checked_sub(lasted).unwrap_or(now)
}
