//! Waits until the service has started, created its directory and is trying to join.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use super::display::duration;
use crate::Reversibility;

/// The service to wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitTried {
    /// The data directory.
    pub path: PathBuf,
    /// The service, if etcdha starts it; `None` if the operator does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitTried {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        write!(f, "wait until it tries to join (≤ {longest})")
    }
}

impl Description for WaitTried {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
