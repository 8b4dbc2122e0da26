//! Restarts a static pod or a service as it is, so that it reads its certificates again.
//!
//! It checks no quorum. For a member it is planned only when that accepts no new connections,
//! because its CA has expired or its certificates were deleted.

use std::fmt;
use std::path::PathBuf;

use etcdha_host::node::Process;
use etcdha_host::systemd::launch;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::static_pod;
use super::wait_apiserver::INTERVAL;
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// systemd kills a service that has not stopped after 90 s.
const STOP_SECONDS: u64 = 120;

/// The program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestartProgram {
    /// Its name.
    pub program: String,
    /// What starts it.
    pub starter: Starter,
    /// The ID and start time of each process that has to end.
    pub old: Vec<(u32, u64)>,
    /// True if a pod keeps its sandbox, and only its container ends.
    pub in_place: bool,
}

/// What starts a program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Starter {
    /// The kubelet, from this manifest.
    Manifest(PathBuf),
    Unit(String),
}

impl fmt::Display for RestartProgram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "restart {}", self.program)
    }
}

impl Operation for RestartProgram {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }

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
                static_pod::restart(&context.hosts, node, path, self.in_place, progress).await?;
            }
        }
        let is_old = |process: &Process| self.old.contains(&(process.pid, process.started));
        let check = async || {
            let runs = node.processes(&self.program)?.iter().any(is_old);
            // No process is signalled while the kubelet is down, as it is for a moment when the
            // step before has restarted it.
            if let (Starter::Manifest(path), true) = (&self.starter, runs) {
                static_pod::end_container(&context.hosts, node, path, is_old, progress).await?;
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
