//! Evicts the pods of a Node with a master's kubectl, which honours their disruption budgets.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use etcdha_model::ApiserverUrl;
use serde::{Deserialize, Serialize};

use super::display::duration;
use super::{Operation, tool};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// The Node. A pod without a controller makes the step fail, because nothing would start it again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DrainNode {
    pub name: String,
    /// The apiserver to use.
    pub url: ApiserverUrl,
    /// A kubeconfig on the step's host.
    pub kubeconfig: PathBuf,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for DrainNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        write!(f, "drain {} (≤ {longest})", self.name)
    }
}

impl Operation for DrainNode {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("it stays cordoned")
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let args = [
            "drain",
            "--ignore-daemonsets",
            "--delete-emptydir-data",
            &format!("--timeout={}s", self.deadline_seconds),
            "--",
            &self.name,
        ];
        let timeout = Duration::from_secs(self.deadline_seconds.saturating_add(60));
        tool::kubectl(
            context.node(on)?,
            &self.kubeconfig,
            &self.url,
            &args,
            timeout,
            progress,
        )?;
        Ok(Outcome::Plain)
    }
}
