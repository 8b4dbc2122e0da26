//! Removes the parts of an interrupted snapshot upload. Does nothing if the upload has ended since.

use std::fmt;

use etcdha_model::SnapshotLocation;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The interrupted upload whose parts are removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RemoveUpload {
    /// The object that was being uploaded.
    pub path: SnapshotLocation,
    pub id: String,
    /// When it was started.
    pub begun: Timestamp,
}

impl fmt::Display for RemoveUpload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "remove the unfinished upload to {} of {}",
            self.path, self.begun
        )
    }
}

impl Description for RemoveUpload {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("it is gone".into())
    }
}
