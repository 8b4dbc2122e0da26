//! Runs the step [`DeleteRecords`].

use etcdha_model::kubernetes::config_map_path;
use etcdha_steps::{DeleteRecords, Outcome};

use super::Operation;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for DeleteRecords {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = api_access(&self.api, context)?;
        for name in &self.names {
            access.delete(&config_map_path("kube-system", name)).await?;
        }
        Ok(Outcome::Plain)
    }
}
