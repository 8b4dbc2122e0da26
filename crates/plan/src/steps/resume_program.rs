//! Lets a program go on that a signal or systemd has suspended.

use std::fmt;

use etcdha_host::processes::{self, Stop};
use etcdha_host::systemd::systemctl;
use serde::{Deserialize, Serialize};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResumeProgram {
    pub program: String,
    /// The ID and the start time of its process. It is `None` for a unit that systemd has frozen.
    pub process: Option<(u32, u64)>,
}

impl fmt::Display for ResumeProgram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "let the frozen {} go on", self.program)
    }
}

impl Operation for ResumeProgram {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }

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
