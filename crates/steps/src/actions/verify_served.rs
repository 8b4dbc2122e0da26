//! Waits until servers present the certificates in their files.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::Host;
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::counted;
use crate::Reversibility;

/// The servers of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VerifyServed {
    /// Each port with its certificate's file.
    pub servers: Vec<(Host, u16, PathBuf)>,
    /// Longest wait for each, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for VerifyServed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "verify the certificates on {}",
            counted(self.servers.len(), "port")
        )
    }
}

impl Description for VerifyServed {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
