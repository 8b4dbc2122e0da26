//! Copies a directory of keys on its host, before another step deletes it.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The directory and its copy. Only root can read the copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepDirectory {
    pub path: PathBuf,
    /// The files to copy, relative to it.
    pub files: Vec<PathBuf>,
    /// The directory that gets them.
    pub copy: PathBuf,
}

impl fmt::Display for KeepDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        write!(f, "keep the keys of {path} in {}", self.copy.display())
    }
}

impl Description for KeepDirectory {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
