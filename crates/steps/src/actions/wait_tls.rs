//! Waits until a restarted member speaks TLS on a port.

use std::fmt;

use etcdha_model::Host;
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::duration;
use crate::Reversibility;

/// The port to wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitTls {
    /// The member's address or name.
    pub host: Host,
    pub port: u16,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "wait for TLS on port {} (≤ {})",
            self.port,
            duration(self.deadline_seconds)
        )
    }
}

impl Description for WaitTls {
    fn reversibility(&self) -> Reversibility {
        // A rollback past this step would restart one working member after another.
        Reversibility::Irreversible("TLS stays".into())
    }
}
