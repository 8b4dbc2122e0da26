//! Starts the follower of a continuous backup, and waits until it says that its store is current.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use etcdha_formats::snapshot::schedule::FollowerStatus;
use etcdha_host::node::Node;
use etcdha_host::systemd::{self, systemctl};
use etcdha_host::{files, stat};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Operation;
use super::display::duration;
use super::first_snapshot::failure;
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

const INTERVAL: Duration = Duration::from_millis(250);

/// How long a follower may report an error. It gets over an election or a dropped request by itself.
const PATIENCE: Duration = Duration::from_secs(60);

/// The first start of a follower.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FirstSegment {
    pub service: String,
    /// Where the follower records how far it has come.
    pub status_file: PathBuf,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for FirstSegment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        write!(f, "start {} and see it work (≤ {longest})", self.service)
    }
}

impl Operation for FirstSegment {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("what it has saved is kept")
    }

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
        let saved = poll.until(what, async || self.check(node, started)).await;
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

impl FirstSegment {
    /// Returns the revision that is saved, or why there is none yet.
    fn check(&self, node: &Node, started: Instant) -> Result<Result<i64, String>, StepError> {
        let status = node.read(&self.status_file)?;
        let status = status.and_then(|bytes| FollowerStatus::parse(&bytes).ok());
        let (revision, error) = status.map_or((None, None), |it| (it.saved_revision, it.error));
        let state = systemd::unit_state(&node.host, &self.service)?;
        let has_exited = state.is_restarting || state.is_idle();
        match (revision, error) {
            (_, Some(error)) if has_exited || started.elapsed() > PATIENCE => {
                Err(failure(node, &error))
            }
            (_, Some(error)) => Ok(Err(error)),
            _ if has_exited => {
                let seconds = started.elapsed().as_secs() + 1;
                let log = systemd::recent_log(&node.host, &self.service, seconds)?;
                Err(failure(
                    node,
                    &format!("{} has exited\n{log}", self.service),
                ))
            }
            (Some(revision), None) => Ok(Ok(revision)),
            (None, None) => Ok(Err("it has saved nothing yet".to_owned())),
        }
    }
}
