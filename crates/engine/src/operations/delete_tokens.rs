//! Runs the step [`DeleteTokens`].

use etcdha_clients::apiserver::BootstrapToken;
use etcdha_steps::{DeleteTokens, Outcome};

use super::Operation;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for DeleteTokens {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        BootstrapToken::delete_all(&api_access(&self.api, context)?).await?;
        Ok(Outcome::Plain)
    }
}
