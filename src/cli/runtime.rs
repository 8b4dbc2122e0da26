//! The async runtime, started only by commands that need it.
//!
//! Invariant: a signal ends the wait immediately with exit code 130. What was written so far is
//! consistent, because files are replaced atomically and the receipt is updated after each step.

use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use super::error::CliError;

/// How long uninterruptible threads may delay the shutdown.
const SHUTDOWN: Duration = Duration::from_secs(1);

/// Set by the first signal. A confirmation prompt blocks the main task, so it polls this flag.
static SIGNALLED: AtomicBool = AtomicBool::new(false);

/// True once a signal has asked this run to end.
pub(super) fn was_signalled() -> bool {
    SIGNALLED.load(Ordering::Relaxed)
}

/// Runs `work` to completion, or until SIGINT, SIGTERM or SIGHUP.
///
/// # Errors
/// Exit 130 after a signal; exit 1 if threads or signal handlers can't be set up.
pub fn block_on<T>(work: impl Future<Output = T>) -> Result<T, CliError> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| CliError::failed("start the runtime").cause(&error))?;
    let (sender, receiver) = oneshot::channel();
    // Runs on a worker thread, so that signals are received even while `work` blocks.
    runtime.spawn(async move {
        let interruption = signalled().await;
        SIGNALLED.store(true, Ordering::Relaxed);
        // The receiver is gone if the work has already finished.
        let _ = sender.send(interruption);
    });
    let outcome = runtime.block_on(async {
        tokio::select! {
            biased;
            Ok(interruption) = receiver => Err(interruption),
            done = work => Ok(done),
        }
    });
    runtime.shutdown_timeout(SHUTDOWN);
    outcome
}

async fn signalled() -> CliError {
    let kinds = [
        SignalKind::interrupt(),
        SignalKind::terminate(),
        SignalKind::hangup(),
    ];
    let [interrupt, terminate, hangup] = kinds.map(signal);
    let (Ok(mut interrupt), Ok(mut terminate), Ok(mut hangup)) = (interrupt, terminate, hangup)
    else {
        return CliError::failed("listen for signals");
    };
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
        _ = hangup.recv() => {}
    }
    CliError::interrupted()
}
