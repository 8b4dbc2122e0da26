//! Runs the step [`RestoreLabels`].

use etcdha_clients::apiserver::restore_labels;
use etcdha_steps::{Outcome, RestoreLabels};

use super::Operation;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for RestoreLabels {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        restore_labels(&api_access(&self.api, context)?, &self.name).await?;
        Ok(Outcome::Plain)
    }
}
