//! The controller's log: state changes only, and rate-limited so that it can't fill a disk.

use std::time::{Duration, Instant};

use etcdha_balancer::controller::Event;
use etcdha_balancer::controller::report::format_drained_in_use;
use etcdha_model::counted;
use jiff::Timestamp;

use crate::cli::output::{Output, sanitize};

/// The number of lines that may be written in a burst.
const BURST: u32 = 40;
/// The time after which one more line is allowed.
const REFILL_INTERVAL: Duration = Duration::from_secs(5);

/// A rate-limited log. Flapping servers, or a program that fights over a rule, cause at most one
/// line every few seconds.
pub(super) struct Log<'a> {
    output: &'a Output,
    limit: RateLimiter,
    began: Instant,
}

impl<'a> Log<'a> {
    pub(super) fn new(output: &'a Output) -> Self {
        Self {
            output,
            limit: RateLimiter::default(),
            began: Instant::now(),
        }
    }

    /// Writes one line for a state change.
    pub(super) fn record(&mut self, event: &Event) {
        let Some(line) = line(event) else {
            return;
        };
        let Some(suppressed) = self.limit.allow(self.began.elapsed()) else {
            return;
        };
        let more = match suppressed {
            0 => String::new(),
            _ => format!(" (left out before it: {})", counted(suppressed, "line")),
        };
        let now = Timestamp::now()
            .strftime("%Y-%m-%dT%H:%M:%S%.3fZ")
            .to_string();
        self.output.note(format!("{now} {}{more}", sanitize(&line)));
    }
}

/// A token bucket with one token per line.
#[derive(Debug, Default)]
struct RateLimiter {
    used: u32,
    /// The time up to which the bucket has been refilled.
    filled: Duration,
    suppressed: u64,
}

impl RateLimiter {
    /// If a line may be written now, returns how many were suppressed before it.
    fn allow(&mut self, now: Duration) -> Option<u64> {
        while self.used > 0 && now.saturating_sub(self.filled) >= REFILL_INTERVAL {
            self.filled += REFILL_INTERVAL;
            self.used -= 1;
        }
        if self.used == 0 {
            self.filled = now;
        }
        if self.used >= BURST {
            self.suppressed += 1;
            return None;
        }
        self.used += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

fn line(event: &Event) -> Option<String> {
    Some(match event {
        Event::Started { plane, servers } => {
            let servers = counted(*servers, "server");
            format!("managing {servers}, plane {}", plane.as_str())
        }
        Event::Health {
            service,
            server,
            change,
        } => {
            let reason = change.reason.as_ref().map(|reason| format!(": {reason}"));
            let (from, to) = (change.from.as_str(), change.to.as_str());
            let reason = reason.unwrap_or_default();
            format!("{service}: server {server} was {from}, is {to}{reason}")
        }
        Event::Repaired {
            first,
            changes,
            drift_source: culprit,
        } => {
            let more = match changes {
                0 | 1 => String::new(),
                _ => format!(" and {} more", changes - 1),
            };
            let culprit = culprit.describe();
            format!("repaired what somebody changed: {first}{more}; {culprit}")
        }
        Event::FailedOpen {
            service,
            drained_in_use: lent,
        } => {
            let lent: Vec<_> = lent.iter().map(ToString::to_string).collect();
            let lent: Vec<_> = lent.iter().map(String::as_str).collect();
            match format_drained_in_use(&lent) {
                Some(words) => format!("{service}: {words}"),
                None => format!(
                    "{service}: no server is ready: trying those that answer, or all where none does"
                ),
            }
        }
        Event::Blocked { service, why } => {
            format!("{service}: clients of this node do not always get through: {why}")
        }
        Event::Unblocked(service) => format!("{service}: clients of this node get through again"),
        Event::Recovered(service) => format!("{service}: a server is ready again"),
        Event::KernelFailed(why) => format!("the kernel could not be updated, trying again: {why}"),
        Event::KernelRecovered => "the kernel is in sync again".to_owned(),
        Event::Reloaded => "the new declaration is in force".to_owned(),
        Event::Rejected(why) => {
            format!("the change was not loaded, the old configuration stays in force: {why}")
        }
        Event::Unusable(why) => {
            format!("going on without this, until it can be used: {why}")
        }
        Event::Drained(servers) if servers.is_empty() => "no server is drained by hand".to_owned(),
        Event::Drained(servers) => {
            let servers: Vec<_> = servers.iter().map(ToString::to_string).collect();
            format!("drained by hand: {}", servers.join(" "))
        }
        Event::NotListening { first: false, .. } => return None,
        Event::NotListening { address, why, .. } => {
            format!("can't serve the status at {address}, trying again: {why}")
        }
        Event::Listening(address) => format!("serving the status at {address}"),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn lines_are_rate_limited_and_suppressed_ones_are_counted(pauses in prop::collection::vec(0..3_000_u64, 1..400)) {
            let (mut limit, mut now, mut written, mut counted) = (RateLimiter::default(), Duration::ZERO, 0_u64, 0);
            for pause in &pauses {
                now += Duration::from_millis(*pause);
                if let Some(before) = limit.allow(now) {
                    written += 1;
                    counted += before;
                }
            }
            let most = u64::from(BURST) + now.as_secs() / REFILL_INTERVAL.as_secs() + 1;
            prop_assert!(written <= most, "{} > {}", written, most);
            prop_assert_eq!(written + counted + limit.suppressed, pauses.len() as u64);
        }
    }

    #[test]
    fn lines_below_the_rate_limit_are_all_written() {
        let mut limit = RateLimiter::default();
        for number in 0..1_000 {
            assert_eq!(limit.allow(REFILL_INTERVAL * number), Some(0));
        }
    }
}
