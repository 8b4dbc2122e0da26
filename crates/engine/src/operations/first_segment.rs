//! Runs the step [`FirstSegment`].

use std::time::Duration;

use etcdha_formats::snapshot::schedule::FollowerStatus;
use etcdha_host::node::Node;
use etcdha_host::systemd::{self, systemctl};
use etcdha_host::{files, stat};
use etcdha_steps::{FirstSegment, Outcome};
use tokio::time::Instant;

use super::Operation;
use super::first_snapshot::failure;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

const INTERVAL: Duration = Duration::from_millis(250);

/// How long a follower may report an error. It gets over an election or a dropped request by itself.
const PATIENCE: Duration = Duration::from_secs(60);

impl Operation for FirstSegment {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        systemctl(&node.host, &["stop", &self.service])?;
        // The record of an earlier process would prove nothing.
        if stat::exists(node.path(&self.status_file))? {
            files::remove(node.path(&self.status_file))?;
        }
        systemd::launch(&node.host, "start", &self.service)?;
        let started = Instant::now();
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL);
        let what = format!("the continuous backup on {}", node.name);
        let saved = poll.until(what, async || check(self, node, started)).await;
        if saved.is_err() {
            // systemd would start it again for ever. The first error is the one to report.
            let _ = systemctl(&node.host, &["stop", &self.service]);
        }
        Ok(Outcome::Noted {
            text: format!("saved up to revision {}", saved?),
        })
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        Ok(systemctl(
            &context.node(on)?.host,
            &["stop", &self.service],
        )?)
    }
}

/// Returns the revision that is saved, or why there is none yet.
fn check(
    step: &FirstSegment,
    node: &Node,
    started: Instant,
) -> Result<Result<i64, String>, StepError> {
    let status = node.read(&step.status_file)?;
    let status = status.and_then(|bytes| FollowerStatus::parse(&bytes).ok());
    let (revision, error) = status.map_or((None, None), |it| (it.saved_revision, it.error));
    let state = systemd::unit_state(&node.host, &step.service)?;
    let has_exited = state.is_restarting || state.is_idle();
    match (revision, error) {
        (_, Some(error)) if has_exited || started.elapsed() > PATIENCE => {
            Err(failure(node, &error))
        }
        (_, Some(error)) => Ok(Err(error)),
        _ if has_exited => {
            let seconds = started.elapsed().as_secs() + 1;
            let log = systemd::recent_log(&node.host, &step.service, seconds)?;
            Err(failure(
                node,
                &format!("{} has exited\n{log}", step.service),
            ))
        }
        (Some(revision), None) => Ok(Ok(revision)),
        (None, None) => Ok(Err("it has saved nothing yet".to_owned())),
    }
}
