//! Changes a host's kernel state until its next boot.

use std::fmt;

use etcdha_host::kernel::{KernelChange, change};
use serde::{Deserialize, Serialize};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// A kernel change and its inverse.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ChangeKernel {
    /// The change to apply.
    pub now: KernelChange,
    /// The change that undoes it.
    pub back: KernelChange,
}

impl fmt::Display for ChangeKernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.now.fmt(f)
    }
}

impl Operation for ChangeKernel {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        change(&context.node(on)?.host, &self.now)?;
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        Ok(change(&context.node(on)?.host, &self.back)?)
    }
}
