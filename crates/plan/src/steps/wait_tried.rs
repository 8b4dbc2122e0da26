//! Waits until the service has started, created its directory and is trying to join.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use etcdha_host::node::DataDirState;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::display::duration;
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// The service to wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitTried {
    /// The data directory.
    pub path: PathBuf,
    /// The service, if etcdha starts it; `None` if the operator does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitTried {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        write!(f, "wait until it tries to join (≤ {longest})")
    }
}

impl Operation for WaitTried {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }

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
