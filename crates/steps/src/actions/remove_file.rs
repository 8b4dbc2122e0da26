//! Backs up a file and removes it.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The file to back up and remove.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RemoveFile {
    /// A description, for display.
    pub what: String,
    pub path: PathBuf,
    /// Permission bits, for a rollback.
    pub mode: u32,
    /// SHA-256 of what must be there now.
    pub sha256: String,
}

impl fmt::Display for RemoveFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "remove {}", self.what)
    }
}

impl Description for RemoveFile {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
