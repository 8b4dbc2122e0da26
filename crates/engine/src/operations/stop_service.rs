//! Runs the step [`StopService`].

use etcdha_steps::{Outcome, StopService};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for StopService {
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
