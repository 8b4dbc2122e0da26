//! Cancels blocking calls when the process gets SIGINT, SIGTERM or SIGHUP.
//!
//! A signal is meant for the whole process, so this is one flag. Once it is set, no program and no
//! request to an agent is started, and those under way are cancelled.
//!
//! The engine then records nothing more, because a cancelled call is not a failed step.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How often a blocking call checks the flag.
pub(crate) const INTERVAL: Duration = Duration::from_millis(50);

/// The message of a cancelled call.
pub(crate) const REASON: &str = "interrupted";

static REQUESTED: AtomicBool = AtomicBool::new(false);

/// Cancels all calls, now and later.
pub fn request() {
    REQUESTED.store(true, Ordering::Relaxed);
}

/// True once a signal has asked this process to end.
pub fn is_requested() -> bool {
    REQUESTED.load(Ordering::Relaxed)
}

/// Fails once a signal has asked this process to end.
pub(crate) fn check() -> io::Result<()> {
    if is_requested() {
        return Err(io::Error::other(REASON));
    }
    Ok(())
}
