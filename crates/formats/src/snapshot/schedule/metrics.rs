//! The ten metrics of scheduled snapshots.

use etcdha_model::{Metric, MetricKind, MetricValues};

/// Statistics of the runs so far. Times are Unix timestamps; unknown values are not exported.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Metrics {
    /// When the last run that saved a snapshot ended.
    pub last_success: Option<f64>,
    /// When the last run began.
    pub last_attempt: Option<f64>,
    /// How long the last run took, in seconds.
    pub last_duration: Option<f64>,
    /// The plain size of the last snapshot.
    pub size_bytes: Option<f64>,
    /// The stored size of the last snapshot.
    pub stored_bytes: Option<f64>,
    pub revision: Option<f64>,
    /// 1 if members confirmed its HashKV, else 0.
    pub verified: Option<f64>,
    /// 1 if the last run fully succeeded, else 0.
    pub last_succeeded: Option<f64>,
    /// The number of runs.
    pub runs: f64,
    /// The number of failed runs.
    pub failures: f64,
}

/// A metric's name, kind and help text.
struct MetricDef(&'static str, MetricKind, &'static str);

const LAST_SUCCESS: MetricDef = MetricDef(
    "etcdha_snapshot_last_success_timestamp_seconds",
    MetricKind::Gauge,
    "End of the last run that saved a snapshot.",
);
const LAST_ATTEMPT: MetricDef = MetricDef(
    "etcdha_snapshot_last_attempt_timestamp_seconds",
    MetricKind::Gauge,
    "Begin of the last run.",
);
const LAST_DURATION: MetricDef = MetricDef(
    "etcdha_snapshot_last_duration_seconds",
    MetricKind::Gauge,
    "Duration of the last run.",
);
const SIZE: MetricDef = MetricDef(
    "etcdha_snapshot_last_size_bytes",
    MetricKind::Gauge,
    "Size of the last snapshot, plain.",
);
const STORED: MetricDef = MetricDef(
    "etcdha_snapshot_last_stored_bytes",
    MetricKind::Gauge,
    "Size of the last snapshot, as stored.",
);
const REVISION: MetricDef = MetricDef(
    "etcdha_snapshot_last_revision",
    MetricKind::Gauge,
    "Revision of the last snapshot.",
);
const VERIFIED: MetricDef = MetricDef(
    "etcdha_snapshot_last_proven",
    MetricKind::Gauge,
    "1 where members had the last snapshot's HashKV.",
);
const SUCCEEDED: MetricDef = MetricDef(
    "etcdha_snapshot_last_run_succeeded",
    MetricKind::Gauge,
    "1 where the last run did all it should.",
);
const RUNS: MetricDef = MetricDef("etcdha_snapshot_runs_total", MetricKind::Counter, "Runs.");
const FAILURES: MetricDef = MetricDef(
    "etcdha_snapshot_failures_total",
    MetricKind::Counter,
    "Runs that failed.",
);

impl Metrics {
    /// Returns the metrics for export.
    pub fn list(&self) -> Vec<Metric> {
        let values = [
            (LAST_SUCCESS, self.last_success),
            (LAST_ATTEMPT, self.last_attempt),
            (LAST_DURATION, self.last_duration),
            (SIZE, self.size_bytes),
            (STORED, self.stored_bytes),
            (REVISION, self.revision),
            (VERIFIED, self.verified),
            (SUCCEEDED, self.last_succeeded),
            (RUNS, Some(self.runs)),
            (FAILURES, Some(self.failures)),
        ];
        let metric = |(MetricDef(name, kind, help), value)| Metric {
            name,
            help,
            kind,
            value,
        };
        values.into_iter().map(metric).collect()
    }

    /// Restores the values from previously exported metrics; missing counters start at 0.
    pub fn of(readings: &MetricValues) -> Self {
        let get = |known: MetricDef| readings.get(known.0);
        Self {
            last_success: get(LAST_SUCCESS),
            last_attempt: get(LAST_ATTEMPT),
            last_duration: get(LAST_DURATION),
            size_bytes: get(SIZE),
            stored_bytes: get(STORED),
            revision: get(REVISION),
            verified: get(VERIFIED),
            last_succeeded: get(SUCCEEDED),
            runs: get(RUNS).unwrap_or_default(),
            failures: get(FAILURES).unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use etcdha_model::render_metrics;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn what_is_written_reads_back(
            known in proptest::option::of(0.0f64..4e18),
            seconds in 0.0f64..4e9,
            runs in 0u32..,
        ) {
            let metrics = Metrics {
                last_success: known,
                last_duration: Some(seconds),
                size_bytes: known,
                revision: known,
                verified: Some(1.0),
                runs: runs.into(),
                failures: seconds.floor(),
                ..Metrics::default()
            };
            let readings = MetricValues::parse(&render_metrics(&metrics.list()));
            prop_assert_eq!(Metrics::of(&readings), metrics);
        }
    }
}
