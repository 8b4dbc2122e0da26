//! Detects snapshot timestamps that lie in the future.
//!
//! A host whose clock was once wrong (a dead battery, a restored machine, no NTP) leaves snapshots
//! that seem to be from next year. If they counted as the newest, they would displace every
//! snapshot taken until then.

use jiff::{SignedDuration, Timestamp};

/// The clock skew tolerated between hosts that save to the same store.
const MAX_CLOCK_SKEW: SignedDuration = SignedDuration::from_mins(5);

/// Returns true if `taken_at` is later than `now` by more than clock skew explains.
pub fn is_in_future(taken_at: Timestamp, now: Timestamp) -> bool {
    taken_at.duration_since(now) > MAX_CLOCK_SKEW
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_clock_skew_is_tolerated() {
        let now: Timestamp = "2026-02-03T04:05:00Z".parse().unwrap();
        for (taken_at, expected) in [
            ("2026-02-03T04:04:59Z", false),
            ("2026-02-03T04:10:00Z", false),
            ("2026-02-03T04:10:01Z", true),
            ("9999-12-30T00:00:00Z", true),
            ("-009999-01-02T01:59:59Z", false),
        ] {
            assert_eq!(
                is_in_future(taken_at.parse().unwrap(), now),
                expected,
                "{taken_at}"
            );
        }
    }
}
