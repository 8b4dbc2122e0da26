//! Parses and formats certificate lifetimes.
//!
//! Invariant: a lifetime is a duration in whole seconds that certificates can represent. The use of
//! days or years is flagged, because cfssl does not support those units.

use etcdha_model::{DurationError, parse_duration};
use jiff::SignedDuration;

/// A parsed lifetime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParsedLifetime {
    /// Its length, never negative, in whole seconds.
    pub length: SignedDuration,
    /// Whether `d` or `y` occurs, which cfssl does not read.
    pub uses_days_or_years: bool,
}

/// No certificate can be valid for longer: dates end with the year 9999.
const MAX_SECONDS: u64 = 8000 * 365 * 24 * 3600;

/// Parses a duration as a lifetime, truncated to whole seconds as in certificates.
///
/// # Errors
/// Fails if `text` is not a duration or exceeds 8000 years.
pub fn parse_lifetime(text: &str) -> Result<ParsedLifetime, DurationError> {
    let seconds = parse_duration(text)?.as_secs();
    match i64::try_from(seconds) {
        Ok(length) if seconds <= MAX_SECONDS => Ok(ParsedLifetime {
            length: SignedDuration::from_secs(length),
            uses_days_or_years: text.contains(['d', 'y']),
        }),
        _ => Err(DurationError {
            found: text.to_owned(),
            reason: "it is longer than 8000 years",
        }),
    }
}

/// Formats a lifetime for cfssl, in hours if it is a whole number of hours.
pub fn format_lifetime(length: SignedDuration) -> String {
    let seconds = length.as_secs();
    if seconds % 3600 == 0 {
        format!("{}h", seconds / 3600)
    } else if seconds % 60 == 0 {
        format!("{}m", seconds / 60)
    } else {
        format!("{seconds}s")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn seconds_are_whole_and_days_and_years_are_marked() {
        for (text, seconds, beyond_go) in [
            ("8760h", 8760 * 3600, false),
            ("1500ms", 1, false),
            ("0", 0, false),
            ("365d", 8760 * 3600, true),
            ("1y12h", 8772 * 3600, true),
            ("99y", 99 * 8760 * 3600, true),
        ] {
            let parsed = parse_lifetime(text).unwrap();
            let found = (parsed.length.as_secs(), parsed.uses_days_or_years);
            assert_eq!(found, (seconds, beyond_go), "{text}");
        }
    }

    #[test]
    fn unrepresentable_lifetimes_are_refused() {
        for (text, reason) in [
            ("9000y", "it is longer than 8000 years"),
            ("one year", "unknown unit"),
        ] {
            assert_eq!(parse_lifetime(text).unwrap_err().reason, reason, "{text}");
        }
    }

    proptest! {
        #[test]
        fn lifetimes_round_trip(seconds in 0_i64..8_000_000_000) {
            let length = SignedDuration::from_secs(seconds);
            prop_assert_eq!(parse_lifetime(&format_lifetime(length)).unwrap().length, length);
        }
    }
}
