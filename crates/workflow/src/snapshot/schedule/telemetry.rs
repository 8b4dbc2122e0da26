//! The metrics of the runs so far: kept in a file for node_exporter, served over HTTP, or both.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use etcdha_formats::snapshot::schedule::{LastRun, Metrics};
use etcdha_host::files::{self, FileError};
use etcdha_host::{http, metrics_file};
use etcdha_model::render_metrics;
use jiff::Timestamp;

/// Where metrics go.
#[derive(Clone, Debug, Default)]
pub struct Telemetry {
    metrics: Arc<Mutex<Metrics>>,
    file: Option<PathBuf>,
}

/// An error from publishing metrics.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// The metrics file can't be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The address can't be listened on.
    #[error("listen on {address} for metrics")]
    Listen {
        address: SocketAddr,
        /// The cause.
        source: std::io::Error,
    },
}

impl Telemetry {
    /// Continues from the values in `file`, if it exists. A file with other contents is replaced,
    /// and the counters restart from zero, which Prometheus handles.
    ///
    /// # Errors
    /// The file can't be read.
    pub fn begin(file: Option<PathBuf>) -> Result<Self, TelemetryError> {
        let found = file.as_deref().map(metrics_file::read).transpose()?;
        let metrics = found.as_ref().map(Metrics::of).unwrap_or_default();
        Ok(Self {
            metrics: Arc::new(Mutex::new(metrics)),
            file,
        })
    }

    /// The current metrics.
    pub fn current(&self) -> Metrics {
        *self.metrics.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Publishes new metrics.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn publish(&self, metrics: Metrics) -> Result<(), TelemetryError> {
        *self.metrics.lock().unwrap_or_else(PoisonError::into_inner) = metrics;
        if let Some(path) = &self.file {
            metrics_file::write(path, &metrics.list())?;
        }
        Ok(())
    }

    /// Serves `/metrics` and `/healthz` until the run ends.
    ///
    /// # Errors
    /// The address can't be listened on.
    pub async fn serve(&self, address: SocketAddr) -> Result<(), TelemetryError> {
        let listener = http::server::listen(address).await;
        let listener = listener.map_err(|source| TelemetryError::Listen { address, source })?;
        let telemetry = self.clone();
        let texts = move |path: &str| match path {
            "/metrics" => Some(render_metrics(&telemetry.current().list()).into()),
            "/healthz" => Some("ok\n".to_owned().into()),
            _ => None,
        };
        tokio::spawn(http::server::serve(listener, Arc::new(texts)));
        Ok(())
    }
}

/// Replaces the record of a job's last run.
///
/// # Errors
/// The file can't be written.
pub fn record_run(path: &Path, run: &LastRun) -> Result<(), FileError> {
    if let Some(directory) = path.parent().filter(|it| !it.as_os_str().is_empty()) {
        files::ensure_dir(directory, 0o700)?;
    }
    files::write_atomic(path, run.to_json().as_bytes(), 0o644)
}

/// Reads the record of a job's last run, if there is a valid one.
pub fn last_run(path: &Path) -> Option<LastRun> {
    LastRun::parse(&files::read(path).ok()?).ok()
}

/// Returns when a job's last run ended, if that run saved a snapshot. A time in the future does
/// not count, because the job would wait for it.
pub fn last_saved(path: &Path) -> Option<Timestamp> {
    let run = last_run(path)?;
    (run.snapshot.is_some() && run.finished_at <= Timestamp::now()).then_some(run.finished_at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_go_on_from_run_to_run_and_a_foreign_file_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("etcdha.prom");
        files::write_atomic(&path, b"node_load1 0.3\n", 0o644).unwrap();
        for run in 1..=3 {
            let telemetry = Telemetry::begin(Some(path.clone())).unwrap();
            let mut metrics = telemetry.current();
            metrics.runs += 1.0;
            telemetry.publish(metrics).unwrap();
            assert_eq!(telemetry.current().runs, f64::from(run));
        }
        assert_eq!(files::list(dir.path()).unwrap(), ["etcdha.prom"]);
    }
}
