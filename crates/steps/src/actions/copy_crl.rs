//! Copies a DER revocation list to a PEM file.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The revocation list to copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyCrl {
    /// The list.
    pub from: PathBuf,
    /// The copy, mode 0644.
    pub path: PathBuf,
}

impl fmt::Display for CopyCrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "copy the list to {} (PEM)", self.path.display())
    }
}

impl Description for CopyCrl {
    fn reversibility(&self) -> Reversibility {
        // The copy mirrors its list, whatever happens to the rest of the plan.
        Reversibility::NotNeeded
    }
}
