//! Removes a stored snapshot, its files, and then its record. A run that is killed in between leaves
//! a record for the next run to find.

use std::fmt;

use etcdha_model::SnapshotLocation;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The snapshot to remove, with its record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RemoveSnapshot {
    /// The file or object.
    pub path: SnapshotLocation,
    /// When it was taken, according to its record. Guards against removing another snapshot of the
    /// same name.
    pub taken_at: Timestamp,
}

impl fmt::Display for RemoveSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "remove snapshot {}", self.path)
    }
}

impl Description for RemoveSnapshot {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("it is gone".into())
    }
}
