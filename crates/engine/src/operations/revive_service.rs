//! Runs the step [`ReviveService`].

use std::time::{Duration, SystemTime};

use etcdha_host::node::pod_log;
use etcdha_host::systemd::{journal, launch, loaded_units, systemctl};
use etcdha_model::shell_word;
use etcdha_steps::{Outcome, ReviveService};
use tokio::time::{Instant, sleep};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

/// A program that rejects its configuration exits within this time.
const PROBATION: Duration = Duration::from_secs(3);
const INTERVAL: Duration = Duration::from_millis(300);

impl Operation for ReviveService {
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
                    error: Box::new(StepError::Message(format!("{unit} has exited again"))),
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
