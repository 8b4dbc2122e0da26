//! The result of each request of a load.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::Deserialize;

/// One request.
#[derive(Debug, Deserialize)]
pub(super) struct Request {
    pub(super) start_ms: u64,
    pub(super) ms: u64,
    pub(super) ok: bool,
    pub(super) server: Option<String>,
    pub(super) error: Option<String>,
}

/// All requests of one load in the order of their start.
#[derive(Debug)]
pub(super) struct History(pub(super) Vec<Request>);

/// The current Unix time in milliseconds, as used in the results.
pub(super) fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    u64::try_from(now.as_millis()).unwrap()
}

impl History {
    pub(super) fn read(file: &Path) -> Self {
        let text = std::fs::read_to_string(file).unwrap();
        // The last line may be half written.
        let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
        let lines = whole
            .lines()
            .map(|line| serde_json::from_str(line).unwrap());
        let mut requests: Vec<Request> = lines.collect();
        requests.sort_by_key(|request| request.start_ms);
        assert!(
            requests.len() > 50,
            "too few requests to tell: {requests:?}"
        );
        Self(requests)
    }

    /// How many failed, of those that began at `from` or later and before `until`.
    pub(super) fn failed(&self, from: u64, until: u64) -> usize {
        let during = self.0.iter();
        let during = during.filter(|it| (from..until).contains(&it.start_ms) && !it.ok);
        during.count()
    }

    /// From the fault to the start of the last request that failed.
    pub(super) fn outage(&self, fault: u64) -> Duration {
        let failed = self.0.iter().filter(|it| !it.ok && it.start_ms >= fault);
        let last = failed.map(|it| it.start_ms).max().unwrap_or(fault);
        Duration::from_millis(last - fault)
    }

    /// From `since` until the server's first answer to a request that began later.
    pub(super) fn recovery_time(&self, server: &str, since: u64) -> Option<Duration> {
        let mut answers = self.0.iter();
        let first =
            answers.find(|it| it.start_ms >= since && it.server.as_deref() == Some(server))?;
        Some(Duration::from_millis(first.start_ms + first.ms - since))
    }

    /// How many answers came from the server, of requests that began in that time.
    pub(super) fn answers(&self, server: &str, from: u64, until: u64) -> usize {
        let during = self.0.iter();
        let during = during.filter(|it| (from..until).contains(&it.start_ms));
        during
            .filter(|it| it.server.as_deref() == Some(server))
            .count()
    }

    /// The errors of all failed requests, sorted.
    pub(super) fn errors(&self) -> Vec<&str> {
        let mut errors: Vec<_> = self.0.iter().filter_map(|it| it.error.as_deref()).collect();
        errors.sort_unstable();
        errors
    }
}
