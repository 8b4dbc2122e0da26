//! Drops the history before a revision.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The compaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Compact {
    /// The oldest revision that stays readable.
    pub revision: i64,
}

impl fmt::Display for Compact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "compact to revision {}", self.revision)
    }
}

impl Description for Compact {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("history is gone".into())
    }
}
