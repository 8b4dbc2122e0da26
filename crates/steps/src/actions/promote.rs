//! Promotes the learner to a voting member.
//!
//! Invariant: the quorum is checked immediately before. etcd goes by the learner's last known
//! index, so it would promote one that has just died.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{JoinTarget, Reversibility};

/// A promotion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promote {
    pub member: JoinTarget,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for Promote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "promote {}", self.member.name)
    }
}

impl Description for Promote {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("remove it".into())
    }
}
