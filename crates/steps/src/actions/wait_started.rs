//! Waits until the new member has started.

use std::fmt;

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
