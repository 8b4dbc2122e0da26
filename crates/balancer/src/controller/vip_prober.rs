//! Sends VIP probes when they are due, and turns their results into events.

use std::collections::BTreeMap;

use etcdha_host::http::keep_alive::TlsTrust;
use etcdha_model::ServiceKey;
use tokio::sync::mpsc::UnboundedSender;

use super::event::Event;
use super::health::Moment;
use super::reconcile::Controller;
use super::vip_probe::{Reachability, VipProbe};
use crate::dataplane::{VipProbeResult, probe_vip};

/// Timeout as a multiple of the health probe's. Health probes reuse a connection, but clients have
/// to wait for a new one.
const TIMEOUT_FACTOR: u32 = 3;

/// The VIP probes of all virtual addresses.
pub(super) struct VipProber {
    probes: BTreeMap<ServiceKey, VipProbe>,
    results: UnboundedSender<(ServiceKey, VipProbeResult)>,
}

impl VipProber {
    pub(super) fn new(results: UnboundedSender<(ServiceKey, VipProbeResult)>) -> Self {
        Self {
            probes: BTreeMap::new(),
            results,
        }
    }

    /// Sends the probes that are due. Each has a timeout, and each service has at most one in
    /// flight.
    pub(super) fn send_due(&mut self, controller: &Controller, trust: &TlsTrust, now: Moment) {
        let frontend = controller.frontend();
        self.probes
            .retain(|key, _| frontend.services.contains_key(key));
        for key in frontend.services.keys().copied() {
            let (_, ready) = controller.known_and_ready(key);
            let vip_probe = self.probes.entry(key).or_default();
            if !vip_probe.is_due(!ready.is_empty(), frontend.probe.interval, now) {
                continue;
            }
            let (trust, results) = (trust.clone(), self.results.clone());
            let (path, timeout) = (
                frontend.probe.path.clone(),
                frontend.probe.timeout * TIMEOUT_FACTOR,
            );
            tokio::spawn(async move {
                let result = probe_vip(key, &trust, &path, timeout).await;
                // The receiver is gone if the controller has stopped in the meantime.
                drop(results.send((key, result)));
            });
        }
    }

    /// Records a probe result.
    pub(super) fn record(
        &mut self,
        controller: &Controller,
        (service, result): &(ServiceKey, VipProbeResult),
        now: Moment,
    ) -> Option<Event> {
        let (probes, ready) = controller.known_and_ready(*service);
        let interval = controller.frontend().probe.interval;
        // The service may have been removed from the configuration by now.
        let vip_probe = self.probes.get_mut(service)?;
        Some(
            match vip_probe.observe(result, &probes, &ready, interval, now)? {
                Reachability::Blocked(why) => Event::Blocked {
                    service: *service,
                    why,
                },
                Reachability::Unblocked => Event::Unblocked(*service),
            },
        )
    }
}
