//! The record that a scheduled job leaves after each run, for `schedule install` and `status`.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::snapshot::history::Evidence;
use crate::snapshot::saved_files::RecordedFiles;

/// How late a run may be on top of its jitter and duration, in seconds.
const GRACE_SECONDS: u64 = 600;

/// The outcome of a job's last run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LastRun {
    /// When it ended.
    pub finished_at: Timestamp,
    /// How long it took.
    pub duration_seconds: u64,
    /// The schedule's interval.
    pub every_seconds: u64,
    /// The schedule's longest random delay.
    pub jitter_seconds: u64,
    /// The snapshot that it saved, even if a copy or the pruning failed afterwards.
    pub snapshot: Option<String>,
    /// Why it failed.
    pub error: Option<String>,
    /// The files that were saved beside the snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<RecordedFiles>,
    /// Whether the snapshot, or a copy of it, is stored off the cluster's hosts, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_elsewhere: Option<bool>,
    /// Whether the last snapshot that the job has saved is signed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_signed: bool,
    /// The last snapshot that this run or an earlier one has saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_saved: Option<Box<Evidence>>,
    /// The last snapshot from before an empty start, if the job has saved the emptied cluster since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before_empty_start: Option<Box<Evidence>>,
}

impl LastRun {
    /// Reads a record.
    ///
    /// # Errors
    /// The bytes are not such a record.
    pub fn parse(bytes: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(bytes)
    }

    /// Returns the record as it is stored.
    pub fn to_json(&self) -> String {
        // Numbers and strings always serialize.
        serde_json::to_string_pretty(self).unwrap_or_default() + "\n"
    }

    /// True if the next run should have ended by now. A record from the future counts too:
    /// it would hide any number of missed runs.
    pub fn is_overdue(&self, now: Timestamp) -> bool {
        let parts = [
            self.every_seconds,
            self.jitter_seconds,
            self.duration_seconds,
        ];
        let limit = parts.into_iter().fold(GRACE_SECONDS, u64::saturating_add);
        now.as_second().abs_diff(self.finished_at.as_second()) > limit
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_record_reads_back_and_no_numbers_overflow(
            second in 0i64..4_000_000_000,
            numbers: [u64; 3],
            snapshot: Option<String>,
            error: Option<String>,
        ) {
            let [duration_seconds, every_seconds, jitter_seconds] = numbers;
            let finished_at = Timestamp::from_second(second).unwrap();
            let run = LastRun {
                finished_at, duration_seconds, every_seconds, jitter_seconds, snapshot, error,
                files: None, is_elsewhere: None, last_saved: None, before_empty_start: None,
                is_signed: true,
            };
            prop_assert!(!run.is_overdue(finished_at));
            prop_assert_eq!(LastRun::parse(run.to_json().as_bytes()).unwrap(), run);
        }
    }
}
