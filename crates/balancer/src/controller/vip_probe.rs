//! State of the VIP probe, an occasional request through the virtual address as a client would send
//! it.
//!
//! Health probes show whether each server is ready, but not whether clients on this node can reach
//! it: another program's rule may capture the connections, or responses may be misrouted. This
//! module is pure: the loop sends a probe when one is due and passes in the result.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use super::health::Moment;
use crate::dataplane::{FailureCause, VipProbeResult};

/// Health probe intervals between VIP probes, each of which costs a server a handshake.
const HEALTHY_INTERVALS: u32 = 15;
/// The same during a known fault, until the first success. After that, it probes every interval.
const BLOCKED_INTERVALS: u32 = 5;
/// Failures attributed to one server, or to no known server, before a fault is reported. A server
/// that dies is detected earlier by its own health probes.
const FALL: u32 = 3;
/// Consecutive successes that clear all failures. With fewer, some servers may not have received
/// any probe.
const RISE: u32 = 8;

/// The VIP probe state of one virtual address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct VipProbe {
    /// Earliest time of the next probe; `None` before the first one is scheduled.
    next: Option<Moment>,
    in_flight: bool,
    /// Failures by the server that received the probe.
    failures: BTreeMap<Option<SocketAddr>, u32>,
    /// Consecutive successes since the last failure.
    successes: u32,
    /// The current fault: the server it is attributed to, and a description.
    fault: Option<(Option<SocketAddr>, String)>,
}

/// A change in the reachability of a virtual address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reachability {
    /// Clients can't get through, or not reliably; contains the reason.
    Blocked(String),
    /// Clients get through again.
    Unblocked,
}

impl VipProbe {
    /// True if a probe is due; the caller must then report its result. No probe is due while no
    /// server is ready: it would show nothing and add load to struggling servers.
    pub(super) fn is_due(&mut self, is_ready: bool, interval: Duration, now: Moment) -> bool {
        let next = *self.next.get_or_insert(now + interval);
        if self.in_flight || now < next || !is_ready {
            return false;
        }
        self.in_flight = true;
        true
    }

    /// Records a probe result. `ready` are the servers that pass direct probes, and `known` all
    /// servers in the table.
    pub(super) fn observe(
        &mut self,
        result: &VipProbeResult,
        known: &BTreeSet<SocketAddr>,
        ready: &BTreeSet<SocketAddr>,
        interval: Duration,
        now: Moment,
    ) -> Option<Reachability> {
        self.in_flight = false;
        let cause = result.failure_cause(known, ready);
        let change = match cause {
            Some(cause) => self.record_failure(cause),
            None => self.record_success(result, known),
        };
        let pause = match (&self.fault, self.failures.is_empty()) {
            (Some(_), _) if self.successes == 0 => interval * BLOCKED_INTERVALS,
            (Some(_), _) => interval,
            (None, false) => interval,
            (None, true) => interval * HEALTHY_INTERVALS,
        };
        self.next = Some(now + pause);
        change
    }

    fn record_failure(&mut self, cause: FailureCause) -> Option<Reachability> {
        self.successes = 0;
        let count = self.failures.entry(cause.server).or_default();
        *count = count.saturating_add(1);
        if *count < FALL || self.fault.is_some() {
            return None;
        }
        self.fault = Some((cause.server, cause.text.clone()));
        Some(Reachability::Blocked(cause.text))
    }

    fn record_success(
        &mut self,
        result: &VipProbeResult,
        known: &BTreeSet<SocketAddr>,
    ) -> Option<Reachability> {
        self.successes = self.successes.saturating_add(1);
        // A response from another server does not clear the suspect. But a foreign server would
        // have captured every probe, so any success clears it.
        self.failures.retain(|server, _| {
            server.is_none_or(|it| known.contains(&it) && result.server != Some(it))
        });
        if self.successes >= RISE {
            self.failures.clear();
        }
        let (server, _) = self.fault.as_ref()?;
        if self.failures.contains_key(server) {
            return None;
        }
        (self.fault, self.failures) = (None, BTreeMap::new());
        Some(Reachability::Unblocked)
    }
}

#[cfg(test)]
mod tests {
    use etcdha_host::http::keep_alive::{RequestError, RequestErrorKind};

    use super::*;

    const INTERVAL: Duration = Duration::from_secs(1);

    fn server(number: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, number], 6443))
    }

    /// Probes alternate between servers 1 and 2; `bad` gives those that don't respond. Returns what
    /// was reported, and when.
    fn reported(
        seconds: u64,
        knows_server: bool,
        bad: impl Fn(u64) -> Vec<u8>,
    ) -> Vec<(u64, String)> {
        let all = BTreeSet::from([server(1), server(2)]);
        let (mut probe, mut reported, mut turn) = (VipProbe::default(), Vec::new(), 0);
        for second in 0..seconds {
            let now = Duration::from_secs(second);
            if !probe.is_due(true, INTERVAL, now) {
                continue;
            }
            turn = turn % 2 + 1;
            let timed_out = RequestError::new(RequestErrorKind::Timeout, "no answer within 1s");
            let result = VipProbeResult {
                response: if bad(second).contains(&turn) {
                    Err(timed_out)
                } else {
                    Ok(200)
                },
                server: knows_server.then(|| server(turn)),
            };
            let change = probe.observe(&result, &all, &all, INTERVAL, now);
            reported.extend(change.map(|it| match it {
                Reachability::Blocked(why) => (second, why),
                Reachability::Unblocked => (second, "free".to_owned()),
            }));
        }
        reported
    }

    #[test]
    fn a_server_whose_responses_are_lost_is_named_although_others_respond() {
        for knows_server in [true, false] {
            let reported = reported(300, knows_server, |second| {
                if second < 120 { vec![2] } else { vec![] }
            });
            let [(first, why), (last, free)] = &reported[..] else {
                panic!("{reported:?}")
            };
            assert_eq!(why.contains("10.0.0.2:6443"), knows_server, "{why}");
            // The fault clears once the suspect responds. If the suspect is unknown, it takes
            // longer.
            let longest = if knows_server { 127 } else { 135 };
            assert!(*first < 45 && (120..longest).contains(last), "{reported:?}");
            assert_eq!(free, "free");
        }
    }

    #[test]
    fn a_dying_server_is_left_to_the_health_probes() {
        // Its health probes take it out within about three seconds.
        let short = |second| {
            if (16..20).contains(&second) {
                vec![1, 2]
            } else {
                vec![]
            }
        };
        assert_eq!(reported(300, true, short), []);
        let mut probe = VipProbe::default();
        assert!(!probe.is_due(false, INTERVAL, INTERVAL * 100));
        assert!(probe.is_due(true, INTERVAL, INTERVAL * 200));
        assert!(
            !probe.is_due(true, INTERVAL, INTERVAL * 300),
            "one probe at a time"
        );
    }

    #[test]
    fn probes_are_rare_while_they_succeed() {
        let all = BTreeSet::from([server(1)]);
        let (mut probe, mut asked) = (VipProbe::default(), 0);
        for second in 0..600 {
            let now = Duration::from_secs(second);
            if probe.is_due(true, INTERVAL, now) {
                asked += 1;
                let result = VipProbeResult {
                    response: Ok(200),
                    server: None,
                };
                probe.observe(&result, &all, &all, INTERVAL, now);
            }
        }
        assert_eq!(asked, 40);
    }
}
