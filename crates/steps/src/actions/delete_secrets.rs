//! Deletes private keys or credentials from a host, and keeps no copy of them.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The files are deleted in their order. The backups that earlier runs have made of them go too,
/// except those of private keys: a replaced key may be the last copy, so the plan has to name it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteSecrets {
    /// A description, for display.
    pub what: String,
    pub paths: Vec<PathBuf>,
}

impl fmt::Display for DeleteSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "delete {}", self.what)
    }
}

impl Description for DeleteSecrets {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("install them again".into())
    }
}
