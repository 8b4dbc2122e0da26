//! Fuzzes what a snapshot drill reads besides the snapshot: the previous run's metrics and the
//! user's spot-check keys. Neither parser may panic, and every parsed number must be finite.

use etcdha_model::MetricValues;
use etcdha_workflow::snapshot::drill::SpotKey;

pub(crate) fn run(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    let readings = MetricValues::parse(text);
    for line in text.lines() {
        if let Some(name) = line.split(' ').next() {
            assert!(readings.get(name).is_none_or(f64::is_finite));
        }
        if let Ok(key) = line.parse::<SpotKey>() {
            assert!(line.starts_with(&key.key) && !key.key.is_empty());
        }
    }
}
