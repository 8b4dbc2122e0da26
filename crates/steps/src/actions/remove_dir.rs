//! Removes one of etcdha's directories.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The directory to remove.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RemoveDir {
    pub path: PathBuf,
    /// True to remove it recursively; false to remove it only if it is empty.
    pub whole: bool,
}

impl fmt::Display for RemoveDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "remove {}", self.path.display())
    }
}

impl Description for RemoveDir {
    fn reversibility(&self) -> Reversibility {
        if self.whole {
            Reversibility::BestEffort("its saved state is gone")
        } else {
            Reversibility::NotNeeded
        }
    }
}
