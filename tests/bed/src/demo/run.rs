//! Runs the selected demo and handles signals.
//!
//! Invariant: however it ends, the hosts have been removed when it returns.

use std::time::Instant;

use anyhow::{Context, Result, bail};
use tokio::signal::unix::{SignalKind, signal};

use super::options::Options;
use super::{etcd, kubernetes, show};

/// Runs the demo that the options select.
///
/// # Errors
/// A scene fails, or the run is interrupted.
pub(crate) fn run(options: &Options) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new().context("start the runtime")?;
    runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt()).context("listen for Ctrl-C")?;
        let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
        let start = Instant::now();
        let result = tokio::select! {
            result = run_demo(options, start) => result,
            _ = interrupt.recv() => bail!("interrupted; the hosts are being removed"),
            _ = terminate.recv() => bail!("told to end; the hosts are being removed"),
        };
        result.with_context(|| {
            format!(
                "the demo failed after {}",
                show::duration_text(start.elapsed())
            )
        })
    })
}

async fn run_demo(options: &Options, start: Instant) -> Result<()> {
    if options.kubernetes {
        kubernetes::run(options, start).await
    } else {
        etcd::run(options, start).await
    }
}
