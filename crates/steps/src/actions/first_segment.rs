//! Starts the follower of a continuous backup, and waits until it says that its store is current.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use super::display::duration;
use crate::Reversibility;

/// The first start of a follower.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FirstSegment {
    pub service: String,
    /// Where the follower records how far it has come.
    pub status_file: PathBuf,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for FirstSegment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        write!(f, "start {} and see it work (≤ {longest})", self.service)
    }
}

impl Description for FirstSegment {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("what it has saved is kept")
    }
}
