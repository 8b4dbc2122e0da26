//! Runs the step [`EnableUnit`].

use etcdha_host::systemd::systemctl;
use etcdha_steps::{EnableUnit, Outcome};

use super::Operation;
use super::packaged::ensure_not_joined_since;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for EnableUnit {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let host = &context.node(on)?.host;
        if self.enable {
            systemctl(host, &["enable", "--no-reload", &self.unit])?;
        }
        systemctl(host, &["daemon-reload"])?;
        if self.start {
            systemctl(host, &["start", &self.unit])?;
        }
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        let node = context.node(on)?;
        ensure_not_joined_since(node, self.is_in_use)?;
        for (verb, was_done) in [("stop", self.start), ("disable", self.enable)] {
            if was_done {
                systemctl(&node.host, &[verb, &self.unit])?;
            }
        }
        Ok(())
    }
}
