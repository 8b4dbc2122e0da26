//! Makes a service use its current configuration, and starts it if it does not run.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// A service that keeps its connections over a reload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReloadService {
    pub unit: String,
    /// True if it does not run yet.
    pub starts: bool,
    /// The file that says which configuration it has loaded, so that a later run finds a reload that
    /// is due.
    pub record: PathBuf,
    /// The digest of its configuration.
    pub digest: String,
}

impl fmt::Display for ReloadService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.starts {
            "enable and start"
        } else {
            "reload"
        };
        write!(f, "{verb} {}", self.unit)
    }
}

impl Description for ReloadService {
    fn reversibility(&self) -> Reversibility {
        if self.starts {
            Reversibility::Exact
        } else {
            Reversibility::Leaves("until the next apply")
        }
    }
}
