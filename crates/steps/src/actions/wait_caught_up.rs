//! Waits until the learner has caught up with the leader.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use super::display::duration;
use crate::{JoinTarget, Reversibility};

/// The learner to wait for, and the limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitCaughtUp {
    pub member: JoinTarget,
    /// Most raft entries it may be behind.
    pub max_lag: u64,
    /// Longest wait without progress, in seconds.
    pub deadline_seconds: u64,
    /// Shortest wait, in seconds. etcd accepts the next member only once every voter has been
    /// connected for a while, and it is safer to wait for that before this one votes.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub settle_seconds: u64,
}

fn is_zero(seconds: &u64) -> bool {
    *seconds == 0
}

impl fmt::Display for WaitCaughtUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let settled = match self.settle_seconds {
            0 => String::new(),
            seconds => format!(", ≥ {}", duration(seconds)),
        };
        let (lag, stalls) = (self.max_lag, duration(self.deadline_seconds));
        write!(
            f,
            "wait until caught up (lag ≤ {lag}, stalls ≤ {stalls}{settled})"
        )
    }
}

impl Description for WaitCaughtUp {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
