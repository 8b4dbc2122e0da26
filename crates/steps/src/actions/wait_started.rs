//! Waits until the new member has started.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use super::display::duration;
use crate::{JoinTarget, Reversibility};

/// The member to wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitStarted {
    pub member: JoinTarget,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
    /// The data directory of a pod that may be started a second time, to spare it a wait of 7 s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_dir: Option<PathBuf>,
}

impl fmt::Display for WaitStarted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        write!(f, "wait until started (≤ {longest})")
    }
}

impl Description for WaitStarted {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
