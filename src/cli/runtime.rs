//! The async runtime, started only by commands that need it, and the handling of signals.
//!
//! Invariant: SIGINT, SIGTERM or SIGHUP ends the process within two seconds, with exit code 130.
//! Futures are dropped and blocking calls are cancelled, so that temporary files are removed. If
//! that takes too long, the process exits as it is. That is safe, because files are replaced
//! atomically and the receipt is updated before each step.

use std::future::Future;
use std::pin::Pin;
use std::sync::LazyLock;
use std::time::Duration;
use std::{io, thread};

use etcdha_host::interrupt;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use super::error::CliError;
use super::exit_code::ExitCode;
use super::output::{Format, Output};

/// How long uninterruptible threads may delay the end of a runtime.
const SHUTDOWN: Duration = Duration::from_secs(1);

/// How long the process may take to end after a signal.
const GRACE: Duration = Duration::from_millis(1700);

/// Changes with the first signal. Handlers can't be removed, so they serve all runtimes in turn.
static SIGNALS: LazyLock<io::Result<watch::Receiver<bool>>> = LazyLock::new(listen);

/// Runs `work` to completion, or until SIGINT, SIGTERM or SIGHUP.
///
/// # Errors
/// Exit 130 after a signal; exit 1 if threads or signal handlers can't be set up.
pub fn block_on<T>(work: impl Future<Output = T>) -> Result<T, CliError> {
    let mut done = None;
    run_until_signal(Box::pin(async { done = Some(work.await) }))?;
    // A result may rest on cancelled calls.
    done.filter(|_| !interrupt::is_requested())
        .ok_or_else(CliError::interrupted)
}

/// It is not generic, so the runtime is compiled once instead of for every command.
fn run_until_signal(work: Pin<Box<dyn Future<Output = ()> + '_>>) -> Result<(), CliError> {
    let signals = SIGNALS.as_ref().cloned();
    let mut signals =
        signals.map_err(|error| CliError::failed("listen for signals").cause(error))?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| CliError::failed("start the runtime").cause(&error))?;
    runtime.block_on(async {
        tokio::select! {
            biased;
            _ = signals.wait_for(|is_signalled| *is_signalled) => {}
            () = work => {}
        }
    });
    runtime.shutdown_timeout(SHUTDOWN);
    Ok(())
}

/// Listens on a thread of its own, so that signals are received while `work` blocks.
fn listen() -> io::Result<watch::Receiver<bool>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let kinds = [
        SignalKind::interrupt(),
        SignalKind::terminate(),
        SignalKind::hangup(),
    ];
    let [int, term, hup] = runtime.block_on(async { kinds.map(signal) });
    let (mut int, mut term, mut hup) = (int?, term?, hup?);
    let (sender, receiver) = watch::channel(false);
    thread::Builder::new().spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                _ = int.recv() => {}
                _ = term.recv() => {}
                _ = hup.recv() => {}
            }
        });
        interrupt::request();
        sender.send_replace(true);
        thread::sleep(GRACE);
        // A stalled terminal must not keep the process alive.
        let output = Output::new(Format::Table, false, clap::ColorChoice::Never);
        thread::spawn(move || output.error(&CliError::interrupted()));
        thread::sleep(Duration::from_millis(50));
        #[expect(clippy::exit, reason = "the main thread is stuck")]
        std::process::exit(ExitCode::Interrupted.number().into());
    })?;
    Ok(receiver)
}
