//! Starts or stops a systemd unit.

use std::fmt;

use etcdha_host::systemd::{is_stopped, launch, systemctl};
use serde::{Deserialize, Serialize};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// The desired state of a systemd unit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SetService {
    /// Its name; without a suffix it is a service.
    pub unit: String,
    /// Whether it should run.
    pub runs: bool,
    /// True to also enable or disable it at boot.
    pub at_boot: bool,
}

impl fmt::Display for SetService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match (self.runs, self.at_boot) {
            (true, true) => "enable and start",
            (true, false) => "start",
            (false, true) => "stop and disable",
            (false, false) => "stop",
        };
        let kind = if self.unit.contains('.') {
            ""
        } else {
            ".service"
        };
        write!(f, "{what} {}{kind}", self.unit)
    }
}

impl SetService {
    fn only_stops(&self) -> bool {
        !self.runs && !self.at_boot
    }
}

impl Operation for SetService {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let was_stopped = self.only_stops() && is_stopped(&context.node(on)?.host, &self.unit)?;
        let outcome = set(context, on, self)?;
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
