//! Drops the history before a revision.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The compaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Compact {
    /// The oldest revision that stays readable, or [`Compact::CURRENT`].
    pub revision: i64,
}

impl Compact {
    /// Stands for the revision that the cluster has when the step runs.
    pub const CURRENT: i64 = i64::MAX;
}

impl fmt::Display for Compact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.revision {
            Self::CURRENT => f.write_str("compact to the current revision"),
            revision => write!(f, "compact to revision {revision}"),
        }
    }
}

impl Description for Compact {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("history is gone".into())
    }
}
