//! Restarts a static pod or a service as it is, so that it reads its certificates again.
//!
//! It checks no quorum. For a member it is planned only when that accepts no new connections,
//! because its CA has expired or its certificates were deleted.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestartProgram {
    /// Its name.
    pub program: String,
    /// What starts it.
    pub starter: Starter,
    /// The ID and start time of each process that has to end.
    pub old: Vec<(u32, u64)>,
    /// True if a pod has to keep its sandbox, so that only its container ends. Otherwise it keeps it
    /// only if that is faster.
    pub in_place: bool,
}

/// What starts a program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Starter {
    /// The kubelet, from this manifest.
    Manifest(PathBuf),
    Unit(String),
}

impl fmt::Display for RestartProgram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "restart {}", self.program)
    }
}

impl Description for RestartProgram {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
