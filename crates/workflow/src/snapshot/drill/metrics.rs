//! The Prometheus metrics of a drill.

use std::path::Path;

use etcdha_host::files::FileError;
use etcdha_host::metrics_file;
use etcdha_model::{Metric, MetricKind, MetricValues};
use jiff::Timestamp;

use super::plan::DrillPlan;
use super::run::DrillResult;

const LAST_SUCCESS: &str = "etcdha_snapshot_drill_last_success_timestamp_seconds";
const LAST_RUN: &str = "etcdha_snapshot_drill_last_run_timestamp_seconds";
const SUCCESS: &str = "etcdha_snapshot_drill_success";
const TAKEN: &str = "etcdha_snapshot_drill_snapshot_timestamp_seconds";

/// How a drill ended.
#[derive(Clone, Copy, Debug)]
pub enum DrillOutcome<'a> {
    /// The backup works.
    Verified(&'a DrillPlan, &'a DrillResult),
    /// It does not, or the drill could not determine that.
    Failed,
}

/// The metrics after a drill. A failed drill keeps the previous values that it can't update.
pub(crate) fn metrics(
    before: &MetricValues,
    outcome: DrillOutcome<'_>,
    now: Timestamp,
) -> Vec<Metric> {
    #[expect(clippy::cast_precision_loss, reason = "milliseconds have 42 bits")]
    let seconds = |time: Timestamp| time.as_millisecond() as f64 / 1000.0;
    #[expect(clippy::cast_precision_loss, reason = "exact up to 9 petabytes")]
    let number = |number: u64| number as f64;
    let (verified, failed) = match outcome {
        DrillOutcome::Verified(plan, result) => (Some((plan, result)), 0.0),
        DrillOutcome::Failed => (None, 1.0),
    };
    let gauge = |name, help, value: Option<f64>| Metric {
        name,
        help,
        kind: MetricKind::Gauge,
        value: value.or_else(|| before.get(name)),
    };
    // A snapshot dated in the future has an unknown age, so an alert on its age must fire.
    let taken = verified.map(|(plan, _)| {
        if plan.stored.is_future_dated(now) {
            0.0
        } else {
            seconds(plan.stored.taken_at)
        }
    });
    // Clamp timestamps that were written while the clock was ahead, so that they age from now on.
    let known = |name: &str| before.get(name).map(|at| at.min(seconds(now)));
    let recovery = verified.map(|(_, result)| result.timings.recovery().as_secs_f64());
    let size = verified.map(|(plan, _)| number(plan.summary.image_bytes));
    let revision = verified.map(|(_, result)| number(result.hash_kv.revision.unsigned_abs()));
    let keys = verified.map(|(_, result)| number(result.hash_kv.live_keys.unwrap_or_default()));
    const FAILURES: &str = "etcdha_snapshot_drill_failures_total";
    vec![
        gauge(
            LAST_SUCCESS,
            "When a drill last verified that the backup works.",
            verified
                .map(|_| seconds(now))
                .or_else(|| known(LAST_SUCCESS)),
        ),
        gauge(LAST_RUN, "When the last drill ended.", Some(seconds(now))),
        gauge(
            SUCCESS,
            "1 where the last drill verified that the backup works.",
            Some(1.0 - failed),
        ),
        gauge(
            TAKEN,
            "When the snapshot was taken that a drill last verified.",
            taken.or_else(|| known(TAKEN)),
        ),
        gauge(
            "etcdha_snapshot_drill_recovery_seconds",
            "Time from the file to an etcd that answered, in the last drill that went well.",
            recovery,
        ),
        gauge(
            "etcdha_snapshot_drill_size_bytes",
            "Bytes of the database in the snapshot that a drill last verified.",
            size,
        ),
        gauge(
            "etcdha_snapshot_drill_revision",
            "Revision of the snapshot that a drill last verified.",
            revision,
        ),
        gauge(
            "etcdha_snapshot_drill_keys",
            "Keys in the snapshot that a drill last verified.",
            keys,
        ),
        Metric {
            name: FAILURES,
            help: "Drills that did not verify that the backup works.",
            kind: MetricKind::Counter,
            value: Some(before.get(FAILURES).unwrap_or(0.0) + failed),
        },
    ]
}

/// Updates the metrics file with the result of this drill.
///
/// # Errors
/// It can't be read or written.
pub fn write_metrics(
    path: &Path,
    outcome: DrillOutcome<'_>,
    now: Timestamp,
) -> Result<(), FileError> {
    let before = metrics_file::read(path)?;
    metrics_file::write(path, &metrics(&before, outcome, now))
}

/// When the drill of a metrics file ended, and whether it verified the backup.
pub(crate) fn last_drill(values: &MetricValues) -> Option<(Timestamp, bool)> {
    Some((
        Timestamp::from_second(values.get(LAST_RUN)? as i64).ok()?,
        values.get(SUCCESS)? > 0.0,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_counts_and_keeps_what_was_known() {
        let before = "etcdha_snapshot_drill_last_success_timestamp_seconds 1700000000\n\
                      etcdha_snapshot_drill_failures_total 2\n";
        let now: Timestamp = "2026-02-03T04:05:06Z".parse().unwrap();
        let after = metrics(&MetricValues::parse(before), DrillOutcome::Failed, now);
        let value = |name: &str| {
            let name = format!("etcdha_snapshot_drill_{name}");
            after.iter().find(|it| it.name == name).unwrap().value
        };
        assert_eq!(value("last_success_timestamp_seconds"), Some(1.7e9));
        assert_eq!(value("last_run_timestamp_seconds"), Some(1_770_091_506.0));
        assert_eq!(value("failures_total"), Some(3.0));
        assert_eq!(value("success"), Some(0.0));
        assert_eq!(value("size_bytes"), None);
    }

    #[test]
    fn times_of_next_year_age_from_now_on() {
        let before = format!("{LAST_SUCCESS} 1924992000\n{TAKEN} 1924992000\n");
        let now: Timestamp = "2026-02-03T04:05:06Z".parse().unwrap();
        let after = metrics(&MetricValues::parse(&before), DrillOutcome::Failed, now);
        for name in [LAST_SUCCESS, TAKEN] {
            let found = after.iter().find(|it| it.name == name).unwrap();
            assert_eq!(found.value, Some(1_770_091_506.0));
        }
    }
}
