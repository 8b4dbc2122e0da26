//! Asks the operator to stop the member's service, if etcdha can't or must not.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// An instruction to the operator; the wait that follows checks that it was carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopService {
    /// The commands, in order.
    pub commands: Vec<String>,
}

impl fmt::Display for StopService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "stop: {}", self.commands.join(" && "))
    }
}

impl Description for StopService {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("its service stays stopped")
    }
}
