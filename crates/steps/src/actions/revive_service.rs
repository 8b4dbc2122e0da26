//! Starts a service that should run, and checks that it stays up.
//!
//! Unlike `SetService`, it is not undone: a later failure is no reason to stop a service again.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReviveService {
    pub unit: String,
    /// True if a process that runs has to be replaced.
    pub restart: bool,
    /// True if it has to be enabled, so that it starts at the next boot too.
    pub enable: bool,
}

impl fmt::Display for ReviveService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let enable = if self.enable { "enable and " } else { "" };
        write!(f, "{enable}{} {}", self.verb(), self.unit)
    }
}

impl ReviveService {
    pub fn verb(&self) -> &'static str {
        if self.restart { "restart" } else { "start" }
    }
}

impl Description for ReviveService {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the service keeps running")
    }
}
