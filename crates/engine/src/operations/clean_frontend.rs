//! Runs the step [`CleanFrontend`].

use etcdha_steps::{CleanFrontend, Outcome};

use super::{Operation, tool};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for CleanFrontend {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        tool::frontend(context.node(on)?, &["remove", "--this-host"])?;
        Ok(Outcome::Plain)
    }

    async fn undo(&self, _: &Context, on: &str, _: &Outcome) -> Result<(), StepError> {
        Err(StepError::Message(format!(
            "{on} may have lost its front end"
        )))
    }
}
