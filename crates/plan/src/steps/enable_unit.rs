//! Enables or starts a unit that packages bring. Unlike `SetService`, it can enable a unit without
//! starting it, waits until a started one is ready, and undoes only what was missing.

use std::fmt;

use etcdha_host::systemd::systemctl;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::packaged::ensure_not_joined_since;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// What a unit lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EnableUnit {
    /// Its name.
    pub unit: String,
    /// True to enable it at boot.
    pub enable: bool,
    /// True to start it.
    pub start: bool,
    /// True if the host was a Kubernetes node already.
    pub is_in_use: bool,
}

impl fmt::Display for EnableUnit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match (self.enable, self.start) {
            (true, true) => "enable and start",
            (true, false) => "enable",
            (false, _) => "start",
        };
        write!(f, "{what} {}", self.unit)
    }
}

impl Operation for EnableUnit {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let host = &context.node(on)?.host;
        systemctl(host, &["daemon-reload"])?;
        for (verb, is_needed) in [("enable", self.enable), ("start", self.start)] {
            if is_needed {
                systemctl(host, &[verb, &self.unit])?;
            }
        }
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        let node = context.node(on)?;
        ensure_not_joined_since(node, self.is_in_use)?;
        for (verb, was_done) in [("stop", self.start), ("disable", self.enable)] {
            if was_done {
                systemctl(&node.host, &[verb, &self.unit])?;
            }
        }
        Ok(())
    }
}
