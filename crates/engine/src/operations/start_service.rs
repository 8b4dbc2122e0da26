//! Runs the step [`StartService`].

use etcdha_steps::{Outcome, StartService};

use super::Operation;
use super::stop_service::instruct;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for StartService {
    async fn run(
        &self,
        _context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        Ok(instruct(on, &self.commands))
    }
}
