//! Runs the step [`PublishFrontend`].

use etcdha_model::kubernetes::config_map_path;
use etcdha_steps::{Outcome, PublishFrontend};
use serde_json::json;

use super::Operation;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for PublishFrontend {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        store(self, context, self.to.as_deref()).await?;
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, _on: &str, _: &Outcome) -> Result<(), StepError> {
        store(self, context, self.from.as_deref()).await
    }
}

/// A patch of one key can't conflict with the signatures that the controller manager adds.
async fn store(
    step: &PublishFrontend,
    context: &Context,
    text: Option<&str>,
) -> Result<(), StepError> {
    let [namespace, name, key] = PublishFrontend::LOCATION;
    let (path, patch) = (
        config_map_path(namespace, name),
        json!({"data": {key: text}}),
    );
    match api_access(&step.api, context)?.patch(&path, &patch).await {
        // A cluster without this ConfigMap does not let workers join with a token.
        Err(error) if error.status() == Some(404) => Ok(()),
        result => Ok(result?),
    }
}
