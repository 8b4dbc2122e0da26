//! Asks the operator to stop the member's service, if etcdha can't or must not.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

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

impl Operation for StopService {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("its service stays stopped")
    }

    async fn run(
        &self,
        _context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        Ok(instruct(on, &self.commands))
    }
}

/// Tells the operator what to run; the wait that follows checks that it happened.
pub(super) fn instruct(on: &str, commands: &[String]) -> Outcome {
    Outcome::Noted {
        text: format!("now run on {on} as root: {}", commands.join(" && ")),
    }
}
