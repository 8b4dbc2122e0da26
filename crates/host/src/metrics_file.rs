//! Metrics in a file, for the textfile collector of Prometheus' node exporter.
//!
//! The collector may read any `.prom` file at any moment, so the file is replaced atomically. Its
//! mode is 0644, because the collector runs as another user.
//!
//! Invariant: values that a run does not know are carried over from the existing file, so that a
//! failed run does not erase the time of the last success.

use std::path::Path;

use etcdha_model::{Metric, MetricValues, render_metrics};

use super::files::{self, FileError};

/// Size limit for a file whose values are carried over; ours have about 2,000 bytes.
const MAX_BYTES: usize = 1 << 16;

/// Mode of the file.
const MODE: u32 = 0o644;

/// Reads the file's current values; empty if it does not exist or is not one of ours.
///
/// # Errors
/// The file can't be read.
pub fn read(path: &Path) -> Result<MetricValues, FileError> {
    let bytes = files::read_optional(path)?.unwrap_or_default();
    Ok(if bytes.len() <= MAX_BYTES {
        MetricValues::parse(&String::from_utf8_lossy(&bytes))
    } else {
        MetricValues::default()
    })
}

/// Replaces the file, and creates its directory if that is missing.
///
/// # Errors
/// The file can't be written.
pub fn write(path: &Path, metrics: &[Metric]) -> Result<(), FileError> {
    if let Some(directory) = path.parent().filter(|it| !it.as_os_str().is_empty()) {
        files::ensure_dir(directory, 0o755)?;
    }
    files::write_atomic(path, render_metrics(metrics).as_bytes(), MODE)
}

#[cfg(test)]
mod tests {
    use etcdha_model::MetricKind;

    use super::*;

    const METRIC: Metric = Metric {
        name: "etcdha_size_bytes",
        help: "Bytes.",
        kind: MetricKind::Gauge,
        value: Some(1_234_567_890_123.0),
    };

    #[test]
    fn metrics_are_written_in_the_text_format_and_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new/etcdha.prom");
        assert_eq!(read(&path).unwrap(), MetricValues::default());
        let unknown = Metric {
            name: "etcdha_unknown",
            value: None,
            ..METRIC
        };
        write(&path, &[METRIC, unknown]).unwrap();
        insta::assert_snapshot!(std::fs::read_to_string(&path).unwrap(), @r"
        # HELP etcdha_size_bytes Bytes.
        # TYPE etcdha_size_bytes gauge
        etcdha_size_bytes 1234567890123
        ");
        assert_eq!(read(&path).unwrap().get(METRIC.name), METRIC.value);
    }
}
