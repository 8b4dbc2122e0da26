//! Runs the step [`SetService`].

use etcdha_host::systemd::{is_stopped, launch, reset_failed, systemctl};
use etcdha_steps::{Outcome, SetService};

use super::{Operation, stop_etcd};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for SetService {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (node, unit) = (context.node(on)?, self.unit.as_str());
        let was_stopped = self.only_stops() && is_stopped(&node.host, unit)?;
        let is_member = self.release.is_some() && self.only_stops() && !was_stopped;
        if is_member {
            let stop = || launch(&node.host, "stop", unit);
            stop_etcd::service(node, unit, self.release.as_ref(), stop).await?;
        }
        let outcome = set(context, on, self)?;
        if is_member {
            // A unit whose process was killed counts as failed.
            reset_failed(&node.host, unit)?;
        }
        Ok(if was_stopped {
            Outcome::Unchanged
        } else {
            outcome
        })
    }

    async fn undo(&self, context: &Context, on: &str, outcome: &Outcome) -> Result<(), StepError> {
        if *outcome == Outcome::Unchanged {
            // Somebody may have stopped it for a reason.
            return Ok(());
        }
        let before = Self {
            runs: !self.runs,
            ..self.clone()
        };
        set(context, on, &before).map(drop)
    }
}

/// Starts or stops a unit. A service that can't join yet is not waited for.
fn set(context: &Context, on: &str, wanted: &SetService) -> Result<Outcome, StepError> {
    let host = &context.node(on)?.host;
    let unit = wanted.unit.as_str();

    match (wanted.runs, wanted.at_boot) {
        (true, at_boot) => {
            if at_boot {
                systemctl(host, &["enable", unit])?;
            }
            launch(host, "start", unit)?;
        }
        (false, at_boot) => {
            // Its files may have changed.
            systemctl(host, &["daemon-reload"])?;
            systemctl(host, &["stop", unit])?;
            if at_boot {
                systemctl(host, &["disable", unit])?;
            }
        }
    }
    Ok(Outcome::Plain)
}
