//! Heartbeats and the idle timeout of a connection. TCP would take 15 minutes to report a broken
//! path.
//!
//! Invariant: nothing is read after the idle timeout. A host that was frozen finds queued requests
//! of a run that has continued without it, and may have rolled back the change they belong to.

use std::io::{self, Read};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Time between two heartbeats, which both ends send.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// The idle timeout, unless the operator sets another.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// Tracks when bytes last arrived, not frames: one large frame can take longer than the timeout.
#[derive(Clone, Debug)]
pub(super) struct IdleTimer(Arc<Mutex<TimerState>>);

#[derive(Debug)]
struct TimerState {
    at: Instant,
    idle_timeout: Duration,
}

impl IdleTimer {
    /// Wraps a reader so that each read resets the timer.
    pub(super) fn wrap<R: Read>(from: R, idle_timeout: Duration) -> (IdleReader<R>, Self) {
        let at = Instant::now();
        let timer = Self(Arc::new(Mutex::new(TimerState { at, idle_timeout })));
        let reader = IdleReader {
            from,
            timer: timer.clone(),
        };
        (reader, timer)
    }

    pub(super) fn timeout(&self) -> Duration {
        self.state().idle_timeout
    }

    /// Changes the idle timeout.
    pub(super) fn set_timeout(&self, idle_timeout: Duration) {
        self.state().idle_timeout = idle_timeout;
    }

    /// True once the other end counts as gone.
    pub(super) fn is_expired(&self) -> bool {
        let state = self.state();
        state.at.elapsed() >= state.idle_timeout
    }

    fn state(&self) -> MutexGuard<'_, TimerState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A reader that resets the idle timer, and fails once it has expired.
pub(super) struct IdleReader<R> {
    from: R,
    timer: IdleTimer,
}

impl<R: Read> Read for IdleReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.from.read(buffer)?;
        if self.timer.is_expired() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.timer.state().at = Instant::now();
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_read_after_the_idle_timeout() {
        let (mut reader, timer) = IdleTimer::wrap(&b"ab"[..], IDLE_TIMEOUT);
        assert_eq!(reader.read(&mut [0]).unwrap(), 1);
        timer.set_timeout(Duration::ZERO);
        let late = reader.read(&mut [0]).unwrap_err();
        assert_eq!(late.kind(), io::ErrorKind::TimedOut);
    }
}
