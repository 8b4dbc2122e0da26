//! Runs the step [`RecordRemoval`].

use etcdha_clients::apiserver::{removal_beginning_now, store_removal};
use etcdha_steps::{Outcome, RecordRemoval};

use super::Operation;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for RecordRemoval {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = api_access(&self.api, context)?;
        let removal = removal_beginning_now(&access, self.member).await?;
        store_removal(&access, self.name.as_str(), Some(removal)).await?;
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, _on: &str, _: &Outcome) -> Result<(), StepError> {
        let access = api_access(&self.api, context)?;
        Ok(store_removal(&access, self.name.as_str(), self.earlier).await?)
    }
}
