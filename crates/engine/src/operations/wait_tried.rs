//! Runs the step [`WaitTried`].

use std::time::Duration;

use etcdha_model::host::DataDirState;
use etcdha_steps::{Outcome, WaitTried};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for WaitTried {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        tried(context, on, self, progress).await
    }
}

/// How often the data directory is checked.
const INTERVAL: Duration = Duration::from_millis(250);

/// Waits until etcd has begun to create its data directory. It can't join yet, because it has not
/// been added as a member; systemd restarts it until then.
async fn tried(
    context: &Context,
    on: &str,
    wait: &WaitTried,
    progress: &dyn Fn(Progress),
) -> Result<Outcome, StepError> {
    let node = context.node(on)?;
    let (path, deadline_seconds) = (&wait.path, wait.deadline_seconds);
    let why = match &wait.unit {
        Some(unit) => format!("etcd has not written to it; see journalctl -u {unit} on {on}"),
        None => "nobody has started it".to_owned(),
    };
    let check = async || {
        Ok(match node.data_dir(path)? {
            DataDirState::Empty => Err(format!("{} is empty: {why}", path.display())),
            _ => Ok(Outcome::Plain),
        })
    };
    let poll = Poll::for_seconds(deadline_seconds, INTERVAL).reporting(progress);
    poll.until(format!("the service on {on}"), check).await
}
