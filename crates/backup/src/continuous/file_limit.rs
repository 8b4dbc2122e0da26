//! Limits the snapshots that a follower saves for a file which changes all the time, such as a
//! rotated token. Each snapshot takes space, and holds up the writes of one member for its HashKV.
//!
//! Invariant: a change is only delayed, and never one of a signing key, a revocation list or the
//! encryption keys. Those are settings of their own, beside the files that hold them.

use std::time::{Duration, Instant};

use crate::FILE_PREFIX;

/// The most snapshots that one file leads to within [`PERIOD`].
const MAX_SNAPSHOTS: usize = 4;
const PERIOD: Duration = Duration::from_secs(3600);

/// The files that have recently led to a snapshot, each with the time of that snapshot.
#[derive(Default)]
pub(super) struct FileLimit(Vec<(String, Instant)>);

impl FileLimit {
    /// Returns true if a change of this setting may lead to a snapshot now.
    pub(super) fn allows(&self, setting: &str, now: Instant) -> bool {
        let recent = self.0.iter().filter(|(_, saved)| now - *saved < PERIOD);
        recent.filter(|(file, _)| file == setting).count() < MAX_SNAPSHOTS
    }

    /// Records that a snapshot has been saved for these settings.
    pub(super) fn record(&mut self, settings: &[&str], now: Instant) {
        self.0.retain(|(_, saved)| now - *saved < PERIOD);
        let files = settings.iter().filter(|it| it.starts_with(FILE_PREFIX));
        self.0.extend(files.map(|file| ((*file).to_owned(), now)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_file_that_keeps_changing_has_to_wait() {
        let (mut limit, start) = (FileLimit::default(), Instant::now());
        let mut saved_at = Vec::new();
        for minute in 0..100 {
            let now = start + Duration::from_secs(60 * minute);
            if limit.allows("file /token", now) {
                limit.record(&["file /token", "encryption keys"], now);
                saved_at.push(minute);
            }
            assert!(limit.allows("encryption keys", now));
            assert!(limit.allows("file /policy", now));
        }
        assert_eq!(saved_at, [0, 1, 2, 3, 60, 61, 62, 63]);
    }
}
