//! Starts a service that should run, and checks that it stays up.
//!
//! Unlike `SetService`, it is not undone: a later failure is no reason to stop a service again.

use std::fmt;
use std::time::{Duration, SystemTime};

use etcdha_host::node::pod_log;
use etcdha_host::systemd::{journal, launch, loaded_units, systemctl};
use etcdha_model::shell_word;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// A program that rejects its configuration exits within this time.
const PROBATION: Duration = Duration::from_secs(3);
const INTERVAL: Duration = Duration::from_millis(300);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReviveService {
    pub unit: String,
    /// True if a process that runs has to be replaced.
    pub restart: bool,
    /// True if it has to be enabled, so that it starts at the next boot too.
    pub enable: bool,
}

impl fmt::Display for ReviveService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let enable = if self.enable { "enable and " } else { "" };
        write!(f, "{enable}{} {}", self.verb(), self.unit)
    }
}

impl ReviveService {
    fn verb(&self) -> &'static str {
        if self.restart { "restart" } else { "start" }
    }
}

impl Operation for ReviveService {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the service keeps running")
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (host, unit) = (&context.node(on)?.host, self.unit.as_str());
        if self.enable {
            systemctl(host, &["enable", unit])?;
        }
        launch(host, self.verb(), unit)?;
        let begin = Instant::now();
        // A member that waits for its quorum is still starting, and that counts as running.
        while begin.elapsed() < PROBATION {
            sleep(INTERVAL).await;
            let found = loaded_units(host, &[unit])?.pop();
            if found.is_none_or(|it| it.is_between_starts || it.state.is_idle()) {
                sleep(INTERVAL).await;
                let lines = pod_log::exit_of_service(&journal(host, unit, SystemTime::UNIX_EPOCH)?);
                return Err(StepError::Pod {
                    error: Box::new(StepError::Missing(format!("{unit} has exited again"))),
                    reasons: lines
                        .iter()
                        .map(|line| format!("it logged: {line}"))
                        .collect(),
                    fixes: vec![format!(
                        "on {on}, correct that; more is in: journalctl -u {}",
                        shell_word(unit)
                    )],
                });
            }
        }
        Ok(Outcome::Plain)
    }
}
