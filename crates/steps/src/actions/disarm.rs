//! Clears alarms, and verifies that the members accept writes.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The alarms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Disarm {
    /// Their kinds. Any member may raise one of them until the step runs.
    pub kinds: Vec<String>,
}

impl fmt::Display for Disarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "disarm {}, verify a write", self.kinds.join(" and "))
    }
}

impl Description for Disarm {
    fn reversibility(&self) -> Reversibility {
        // etcd raises an alarm again if its cause is still there.
        Reversibility::NotNeeded
    }
}
