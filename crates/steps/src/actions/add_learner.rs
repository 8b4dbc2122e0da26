//! Adds a learner, a member that doesn't vote.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{JoinTarget, Reversibility, WriteFile};

/// The learner to add.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddLearner {
    pub member: JoinTarget,
    /// True if an earlier run has already added it. It is adopted, and removed like any other if it
    /// does not start.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub listed: bool,
    /// The next step, if an earlier run has left a manifest for the adopted learner. Undoing this
    /// step undoes that one too, even if it has not begun, because the pod would be in the way of
    /// the next attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest: Option<Box<WriteFile>>,
}

impl fmt::Display for AddLearner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.listed { "take over" } else { "add" };
        write!(f, "{verb} learner {}", self.member.peer_url)
    }
}

impl Description for AddLearner {
    fn reversibility(&self) -> Reversibility {
        if self.listed {
            Reversibility::BestEffort("it is removed")
        } else {
            Reversibility::Exact
        }
    }
}
