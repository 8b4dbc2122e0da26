//! Copies one of the operator's files to a host. Its contents appear in no plan or receipt.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// A file that only root may read on the host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CopySecret {
    /// The file on the operator's machine.
    pub from: PathBuf,
    /// The copy on the host.
    pub path: PathBuf,
}

impl fmt::Display for CopySecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "copy {} to {}", self.from.display(), self.path.display())
    }
}

impl Description for CopySecret {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
