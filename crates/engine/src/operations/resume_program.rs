//! Runs the step [`ResumeProgram`].

use etcdha_host::processes::{self, Stop};
use etcdha_host::systemd::systemctl;
use etcdha_steps::{Outcome, ResumeProgram};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for ResumeProgram {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let host = &context.node(on)?.host;
        let Some(wanted) = self.process else {
            systemctl(host, &["thaw", &self.program])?;
            return Ok(Outcome::Plain);
        };
        let mut frozen = processes::frozen(host)?.into_iter();
        let Some(process) = frozen.find(|it| (it.pid, it.started) == wanted) else {
            return Ok(Outcome::Unchanged);
        };
        processes::stop(host, &process, Stop::Continue)?;
        Ok(Outcome::Plain)
    }
}
