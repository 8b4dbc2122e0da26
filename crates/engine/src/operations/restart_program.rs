//! Runs the step [`RestartProgram`].

use etcdha_host::node::Process;
use etcdha_host::systemd::launch;
use etcdha_steps::{Outcome, RestartProgram, Starter};

use super::wait_apiserver::INTERVAL;
use super::{Operation, static_pod};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

/// systemd kills a service that has not stopped after 90 s.
const STOP_SECONDS: u64 = 120;

impl Operation for RestartProgram {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        match &self.starter {
            Starter::Unit(unit) => launch(&node.host, "restart", unit)?,
            Starter::Manifest(path) => {
                let in_place = self.in_place || static_pod::restarts_soon(node, path)?;
                static_pod::restart(&context.hosts, node, path, in_place, progress).await?;
            }
        }
        let is_old = |process: &Process| self.old.contains(&(process.pid, process.started));
        let check = async || {
            let runs = node.processes(&self.program)?.iter().any(is_old);
            // No process is signalled while the kubelet is down, as it is for a moment when the
            // step before has restarted it.
            if let (Starter::Manifest(path), true) = (&self.starter, runs) {
                static_pod::end_container(&context.hosts, node, path, None, is_old, progress)
                    .await?;
            }
            Ok((!runs)
                .then_some(Outcome::Plain)
                .ok_or_else(|| "the old process still runs".to_owned()))
        };
        let poll = Poll::for_seconds(STOP_SECONDS, INTERVAL).reporting(progress);
        poll.until(format!("the restart of {} on {on}", self.program), check)
            .await
    }
}
