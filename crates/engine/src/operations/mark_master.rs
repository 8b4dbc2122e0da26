//! Runs the step [`MarkMaster`].

use etcdha_steps::{MarkMaster, Outcome};
use serde_json::json;

use super::Operation;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for MarkMaster {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let path = format!("/api/v1/nodes/{}", self.node);
        let mut patch = json!({"metadata": {"labels": self.labels}});
        if !self.annotations.is_empty() {
            patch["metadata"]["annotations"] = json!(self.annotations);
        }
        if !self.taints.is_empty() {
            patch["spec"] = json!({"taints": self.taints});
        }
        api_access(&self.api, context)?.patch(&path, &patch).await?;
        Ok(Outcome::Plain)
    }

    async fn undo(&self, _: &Context, on: &str, _: &Outcome) -> Result<(), StepError> {
        Err(StepError::Message(format!("{on} may be a master by now")))
    }
}
