//! When one end of a connection gives the other up. TCP would take a quarter of an hour to tell of a cut somewhere on its way.
//!
//! Invariant: nothing is heard after a silence. A host that stood still finds orders waiting whose run has gone on without it, and
//! may have taken back what they belong to.

use std::io::{self, Read};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Pause between two signs of life, which both ends give.
pub(super) const BEAT: Duration = Duration::from_millis(500);

/// How long an end may be silent, unless the operator says otherwise.
pub const SILENCE: Duration = Duration::from_secs(20);

/// When the other end was last heard. One long frame can take longer than any silence.
#[derive(Clone, Debug)]
pub(super) struct LastHeard(Arc<Mutex<Heard>>);

#[derive(Debug)]
struct Heard {
    at: Instant,
    silence: Duration,
}

impl LastHeard {
    /// Notes whatever comes from there.
    pub(super) fn listen<R: Read>(from: R, silence: Duration) -> (Ear<R>, Self) {
        let at = Instant::now();
        let heard = Self(Arc::new(Mutex::new(Heard { at, silence })));
        let ear = Ear {
            from,
            heard: heard.clone(),
        };
        (ear, heard)
    }

    /// From now on the other end may be silent for so long.
    pub(super) fn allow(&self, silence: Duration) {
        self.heard().silence = silence;
    }

    /// True once the other end counts as gone.
    pub(super) fn is_long_ago(&self) -> bool {
        let heard = self.heard();
        heard.at.elapsed() >= heard.silence
    }

    fn heard(&self) -> MutexGuard<'_, Heard> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What is read from the other end.
pub(super) struct Ear<R> {
    from: R,
    heard: LastHeard,
}

impl<R: Read> Read for Ear<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.from.read(buffer)?;
        if self.heard.is_long_ago() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.heard.heard().at = Instant::now();
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_has_waited_through_a_silence_is_not_heard() {
        let (mut ear, heard) = LastHeard::listen(&b"ab"[..], SILENCE);
        assert_eq!(ear.read(&mut [0]).unwrap(), 1);
        heard.allow(Duration::ZERO);
        let late = ear.read(&mut [0]).unwrap_err();
        assert_eq!(late.kind(), io::ErrorKind::TimedOut);
    }
}
