//! Waits until a master's scheduler or controller manager serves.
//!
//! Only one of each holds the lease, so the lease says nothing about the others. Each is asked
//! for its health instead, from its own host.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The component.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitComponent {
    /// The name of its program.
    pub program: String,
    /// The port of its health checks, unless a flag names another.
    pub port: u16,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitComponent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "wait until {} serves", self.program)
    }
}

impl Description for WaitComponent {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
