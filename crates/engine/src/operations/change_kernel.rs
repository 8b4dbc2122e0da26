//! Runs the step [`ChangeKernel`].

use etcdha_host::kernel::change;
use etcdha_steps::{ChangeKernel, Outcome};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for ChangeKernel {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        change(&context.node(on)?.host, &self.now)?;
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        Ok(change(&context.node(on)?.host, &self.back)?)
    }
}
