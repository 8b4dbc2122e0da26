//! Runs the step [`DrainNode`].

use std::time::Duration;

use etcdha_steps::{DrainNode, Outcome};

use super::{Operation, tool};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for DrainNode {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let args = [
            "drain",
            "--ignore-daemonsets",
            "--delete-emptydir-data",
            &format!("--timeout={}s", self.deadline_seconds),
            "--",
            &self.name,
        ];
        let timeout = Duration::from_secs(self.deadline_seconds.saturating_add(60));
        tool::kubectl(
            context.node(on)?,
            &self.kubeconfig,
            &self.url,
            &args,
            timeout,
            progress,
        )?;
        Ok(Outcome::Plain)
    }
}
