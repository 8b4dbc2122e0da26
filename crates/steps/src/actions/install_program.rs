//! Installs the running etcdha on a host, for units that start it.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// A copy of the running etcdha.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct InstallProgram {
    /// The destination.
    pub path: PathBuf,
    /// Its SHA-256.
    pub sha256: String,
    /// SHA-256 of the program that is there now.
    pub replaces: Option<String>,
}

impl fmt::Display for InstallProgram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.replaces {
            Some(_) => write!(f, "replace {} with this etcdha", self.path.display()),
            None => write!(f, "copy etcdha to {}", self.path.display()),
        }
    }
}

impl Description for InstallProgram {
    fn reversibility(&self) -> Reversibility {
        match self.replaces {
            Some(_) => Reversibility::Exact,
            // The front end and the schedule share it, so the other may depend on it by now.
            None => Reversibility::Leaves("the program is kept"),
        }
    }
}
