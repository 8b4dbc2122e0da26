//! Parses a time as people type it, or copy it from a report or a log.

use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, Zoned};

/// `now` is the present time, in the zone in which a time without one is meant.
pub(super) fn parse(text: &str, now: &Zoned) -> Option<Timestamp> {
    let text = text.trim().to_ascii_uppercase();
    if let Some(seconds) = text.strip_prefix('@') {
        return Timestamp::from_second(seconds.parse().ok()?).ok();
    }
    // `10m` and `10 minutes ago` can only mean the past.
    if let Ok(span) = text.to_ascii_lowercase().parse::<Span>() {
        return Some(now.checked_sub(span.abs()).ok()?.timestamp());
    }
    let in_utc = [" UTC", " GMT", " Z", "Z"]
        .iter()
        .find_map(|zone| text.strip_suffix(zone));
    let text = in_utc.unwrap_or(&text);
    // `date` and Go put a space before the offset, and Go adds the zone's name after it.
    if let Ok(time) = text.replace(" +", "+").replace(" -", "-").parse() {
        return Some(time);
    }
    let now = match in_utc {
        Some(_) => now.with_time_zone(TimeZone::UTC),
        None => now.clone(),
    };
    let local = civil_time(text, &now)?;
    // When the clocks are put back, the earlier of two such times is the one without the mistake.
    now.time_zone().to_ambiguous_timestamp(local).earlier().ok()
}

fn civil_time(text: &str, now: &Zoned) -> Option<DateTime> {
    // A date alone does not say when on that day.
    if !text.contains(':') {
        return None;
    }
    if let Ok(time) = text.parse() {
        return Some(time);
    }
    let time_of_day = |text: &str| {
        let formats = ["%H:%M:%S", "%H:%M"];
        formats
            .iter()
            .find_map(|it| Time::strptime(it, text.trim()).ok())
    };
    let yesterday = now.date().yesterday().ok()?;
    if let Some(time) = text.strip_prefix("YESTERDAY ") {
        return Some(yesterday.to_datetime(time_of_day(time)?));
    }
    let time = time_of_day(text.strip_prefix("TODAY ").unwrap_or(text))?;
    let is_past = time <= now.time() || text.starts_with("TODAY ");
    Some(if is_past { now.date() } else { yesterday }.to_datetime(time))
}

#[cfg(test)]
mod tests {
    use jiff::tz::offset;
    use proptest::prelude::*;

    use super::*;

    /// It is 14:30 in a zone that is two hours ahead of UTC.
    fn now() -> Zoned {
        let time: Timestamp = "2027-01-02T12:30:00Z".parse().unwrap();
        time.to_zoned(TimeZone::fixed(offset(2)))
    }

    #[test]
    fn the_ordinary_ways_to_write_one_time_are_accepted() {
        let expected = "2027-01-02T12:20:00Z".parse().ok();
        for text in [
            "2027-01-02 12:20:00 UTC",
            "2027-01-02 12:20Z",
            "2027-01-02 12:20:00 +0000",
            "2027-01-02 13:20:00 +0100 UTC",
            "2027-01-02 07:20:00 -05:00",
            "2027-01-02 14:20",
            "2027-01-02T14:20:00",
            "14:20",
            "today 14:20:00",
            "12:20 utc",
            "10m",
            "10 minutes ago",
            " 600s ago ",
            "@1798892400",
        ] {
            assert_eq!(parse(text, &now()), expected, "{text}");
        }
        let yesterday = "2027-01-01T21:50:00Z".parse().ok();
        for text in ["23:50", "yesterday 23:50", "14h 40m ago"] {
            assert_eq!(parse(text, &now()), yesterday, "{text}");
        }
    }

    #[test]
    fn a_text_that_leaves_the_time_open_is_rejected() {
        for text in [
            "",
            "yesterday",
            "2027-01-02",
            "14:20 CET",
            "25:00",
            "soon",
            "@",
        ] {
            assert_eq!(parse(text, &now()), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn no_text_panics(text in "\\PC{0,30}|[0-9:@ +a-zZ-]{0,30}") {
            let _ = parse(&text, &now());
        }
    }
}
