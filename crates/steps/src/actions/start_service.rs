//! Asks the operator to start the member's service, if etcdha can't or must not.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// An instruction to the operator; the wait that follows checks that it was carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartService {
    /// The commands, in order.
    pub commands: Vec<String>,
}

impl fmt::Display for StartService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "start: {}", self.commands.join(" && "))
    }
}

impl Description for StartService {
    fn reversibility(&self) -> Reversibility {
        // A service that the operator started does no harm.
        Reversibility::BestEffort("stop it by hand")
    }
}
