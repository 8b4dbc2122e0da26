//! Verifies that all members answer linearizable reads and hold the same data.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The expected membership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VerifyMembers {
    /// How many voting members there must be.
    pub voters: usize,
    /// True if the alarm NOSPACE was raised before the change, and is not its failure.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_full: bool,
}

impl VerifyMembers {
    /// Expects so many voters, and no alarm.
    pub fn of(voters: usize) -> Self {
        Self {
            voters,
            is_full: false,
        }
    }
}

impl fmt::Display for VerifyMembers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.voters {
            1 => write!(f, "verify: 1 member answers"),
            voters => write!(f, "verify: {voters} members equal at one revision"),
        }
    }
}

impl Description for VerifyMembers {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
