//! Runs a newly installed schedule once, exactly as it will run later. It must save a snapshot.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use etcdha_formats::snapshot::schedule::LastRun;
use etcdha_host::node::Node;
use etcdha_host::systemd::{self, UnitState, systemctl};
use etcdha_manifest::snapshot_job;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Operation;
use super::display::duration;
use super::static_pod::explain;
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

const INTERVAL: Duration = Duration::from_millis(250);

/// The first run of a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FirstSnapshot {
    /// The service to start; none for a static pod, which starts by itself.
    pub service: Option<String>,
    /// Where the job records its last run.
    pub status_file: PathBuf,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for FirstSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        match &self.service {
            Some(service) => write!(f, "run {service} once (≤ {longest})"),
            None => write!(f, "wait for the pod's first snapshot (≤ {longest})"),
        }
    }
}

impl Operation for FirstSnapshot {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("directories and snapshots are kept")
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let run = match &self.service {
            Some(service) => self.run_service(node, service).await?,
            None => {
                let run = self.wait_for_pod(node).await;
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

impl FirstSnapshot {
    async fn run_service(&self, node: &Node, service: &str) -> Result<LastRun, StepError> {
        // A start would only join a run of the previous schedule.
        self.wait_until_idle(node, service).await?;
        let (before, started) = (self.last_run(node)?, Instant::now());
        systemctl(&node.host, &["daemon-reload"])?;
        systemctl(&node.host, &["start", "--no-block", service])?;
        let state = self.wait_until_idle(node, service).await?;
        match self.last_run(node)? {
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

    async fn wait_until_idle(&self, node: &Node, service: &str) -> Result<UnitState, StepError> {
        self.wait(node, async || {
            let state = systemd::unit_state(&node.host, service)?;
            let busy = format!("{service} is {}; --wait gives it longer", state.active);
            Ok(state.is_idle().then_some(state).ok_or(busy))
        })
        .await
    }

    /// The plan has removed the record of any earlier run.
    async fn wait_for_pod(&self, node: &Node) -> Result<LastRun, StepError> {
        let none = "the pod has recorded no run; the host needs a running kubelet, and the image \
                    with this release of etcdha";
        let recorded = async || Ok(self.last_run(node)?.ok_or_else(|| none.to_owned()));
        self.wait(node, recorded).await
    }

    async fn wait<T>(
        &self,
        node: &Node,
        check: impl AsyncFnMut() -> Result<Result<T, String>, StepError>,
    ) -> Result<T, StepError> {
        let what = format!("the first snapshot on {}", node.name);
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL);
        poll.until(what, check).await
    }

    fn last_run(&self, node: &Node) -> Result<Option<LastRun>, StepError> {
        let bytes = node.read(&self.status_file)?;
        Ok(bytes.and_then(|bytes| LastRun::parse(&bytes).ok()))
    }
}

pub(super) fn failure(node: &Node, why: &str) -> StepError {
    let why = etcdha_model::without_credentials(why);
    StepError::Missing(format!("the job failed on {}: {why}", node.name))
}
