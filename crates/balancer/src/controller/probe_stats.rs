//! Probe statistics of one server. Their size is fixed, however long the controller runs.

use std::time::Duration;

use super::history::History;
use super::probe::{Failure, ProbeResult};

/// Upper bounds of the histogram's buckets, in seconds. A probe on a keep-alive connection takes
/// milliseconds, and one that times out takes a second.
pub(super) const BOUNDS: [f64; 11] = [
    0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
];

/// Statistics of one server's probes.
#[derive(Clone, Debug, Default)]
pub(super) struct ProbeStats {
    /// Number of probes in each bucket, not cumulative.
    pub(super) buckets: [u64; BOUNDS.len()],
    /// Total number of probes.
    pub(super) count: u64,
    /// Their total duration.
    pub(super) sum: Duration,
    /// Failures by class, in the order of the class names.
    pub(super) failures: [u64; Failure::NAMES.len()],
    /// Duration of the last probe, if it got a response.
    pub(super) last: Option<Duration>,
    /// The last hour.
    pub(super) history: History,
}

impl ProbeStats {
    /// Records a probe result.
    pub(super) fn record(&mut self, result: &ProbeResult) {
        self.count += 1;
        self.sum += result.took;
        let seconds = result.took.as_secs_f64();
        let bucket = BOUNDS.iter().position(|bound| seconds <= *bound);
        if let Some(slot) = bucket.and_then(|it| self.buckets.get_mut(it)) {
            *slot += 1;
        }
        let slot = result.failure.map(Failure::index);
        if let Some(slot) = slot.and_then(|it| self.failures.get_mut(it)) {
            *slot += 1;
        }
        self.last = match result.failure {
            None | Some(Failure::Status) => Some(result.took),
            Some(Failure::NoResponse(_)) => None,
        };
    }
}
