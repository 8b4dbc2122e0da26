//! Runs a newly installed schedule once, exactly as it will run later. It must save a snapshot.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use super::display::duration;
use crate::Reversibility;

/// The first run of a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FirstSnapshot {
    /// The service to start; none for a static pod, which starts by itself.
    pub service: Option<String>,
    /// Where the job records its last run.
    pub status_file: PathBuf,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for FirstSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        match &self.service {
            Some(service) => write!(f, "run {service} once (≤ {longest})"),
            None => write!(f, "wait for the pod's first snapshot (≤ {longest})"),
        }
    }
}

impl Description for FirstSnapshot {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("directories and snapshots are kept")
    }
}
