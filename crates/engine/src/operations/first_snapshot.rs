//! Runs the step [`FirstSnapshot`].

use std::time::Duration;

use etcdha_formats::snapshot::schedule::LastRun;
use etcdha_host::node::Node;
use etcdha_host::systemd::{self, UnitState, systemctl};
use etcdha_manifest::snapshot_job;
use etcdha_steps::{FirstSnapshot, Outcome};
use tokio::time::Instant;

use super::Operation;
use super::static_pod::explain;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

const INTERVAL: Duration = Duration::from_millis(250);

impl Operation for FirstSnapshot {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let run = match &self.service {
            Some(service) => run_service(self, node, service).await?,
            None => {
                let run = wait_for_pod(self, node).await;
                run.map_err(|error| explain(context, [on], snapshot_job::POD_NAME, error))?
            }
        };
        match run.error {
            Some(error) => Err(failure(node, &error)),
            None => Ok(Outcome::Noted {
                text: format!("saved {}", run.snapshot.unwrap_or_default()),
            }),
        }
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        if let Some(service) = &self.service {
            let host = &context.node(on)?.host;
            systemctl(host, &["stop", service])?;
            // Otherwise the failure would be blamed on the schedule that is restored.
            if systemd::unit_state(host, service)?.has_failed() {
                systemctl(host, &["reset-failed", service])?;
            }
        }
        Ok(())
    }
}

async fn run_service(
    step: &FirstSnapshot,
    node: &Node,
    service: &str,
) -> Result<LastRun, StepError> {
    // A start would only join a run of the previous schedule.
    wait_until_idle(step, node, service).await?;
    let (before, started) = (last_run(step, node)?, Instant::now());
    systemctl(&node.host, &["daemon-reload"])?;
    systemctl(&node.host, &["start", "--no-block", service])?;
    let state = wait_until_idle(step, node, service).await?;
    match last_run(step, node)? {
        Some(run) if Some(&run) != before.as_ref() => Ok(run),
        // The job did not get as far as recording anything, so only the journal knows why.
        _ => {
            let seconds = started.elapsed().as_secs() + 1;
            let log = systemd::recent_log(&node.host, service, seconds)
                .unwrap_or_else(|error| format!("{error}: {}", error.source));
            let why = format!("{service} ended with result {}\n{log}", state.result);
            Err(failure(node, why.trim_end()))
        }
    }
}

async fn wait_until_idle(
    step: &FirstSnapshot,
    node: &Node,
    service: &str,
) -> Result<UnitState, StepError> {
    wait(step, node, async || {
        let state = systemd::unit_state(&node.host, service)?;
        let busy = format!("{service} is {}; --wait gives it longer", state.active);
        Ok(state.is_idle().then_some(state).ok_or(busy))
    })
    .await
}

/// The plan has removed the record of any earlier run.
async fn wait_for_pod(step: &FirstSnapshot, node: &Node) -> Result<LastRun, StepError> {
    let none = "the pod has recorded no run; the host needs a running kubelet, and the image \
                    with this release of etcdha";
    let recorded = async || Ok(last_run(step, node)?.ok_or_else(|| none.to_owned()));
    wait(step, node, recorded).await
}

async fn wait<T>(
    step: &FirstSnapshot,
    node: &Node,
    check: impl AsyncFnMut() -> Result<Result<T, String>, StepError>,
) -> Result<T, StepError> {
    let what = format!("the first snapshot on {}", node.name);
    let poll = Poll::for_seconds(step.deadline_seconds, INTERVAL);
    poll.until(what, check).await
}

fn last_run(step: &FirstSnapshot, node: &Node) -> Result<Option<LastRun>, StepError> {
    let bytes = node.read(&step.status_file)?;
    Ok(bytes.and_then(|bytes| LastRun::parse(&bytes).ok()))
}

pub(super) fn failure(node: &Node, why: &str) -> StepError {
    let why = etcdha_model::without_credentials(why);
    StepError::Message(format!("the job failed on {}: {why}", node.name))
}
