//! Enables or starts a unit that packages bring. Unlike `SetService`, it can enable a unit without
//! starting it, waits until a started one is ready, and undoes only what was missing.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// What a unit lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EnableUnit {
    /// Its name.
    pub unit: String,
    /// True to enable it at boot.
    pub enable: bool,
    /// True to start it.
    pub start: bool,
    /// True if the host was a Kubernetes node already.
    pub is_in_use: bool,
}

impl fmt::Display for EnableUnit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match (self.enable, self.start) {
            (true, true) => "enable and start",
            (true, false) => "enable",
            (false, _) => "start",
        };
        write!(f, "{what} {}", self.unit)
    }
}

impl Description for EnableUnit {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
