//! Runs the step [`RecordSettings`].

use etcdha_manifest::kubeadm::component::DeclaredNames;
use etcdha_model::kubernetes::config_map_path;
use etcdha_steps::{Outcome, RecordSettings};
use serde_json::json;

use super::Operation;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for RecordSettings {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        write(self, context, &self.after)
            .await
            .map(|()| Outcome::Plain)
    }

    async fn undo(
        &self,
        context: &Context,
        _on: &str,
        _outcome: &Outcome,
    ) -> Result<(), StepError> {
        write(self, context, &self.before).await
    }
}

async fn write(
    step: &RecordSettings,
    context: &Context,
    names: &DeclaredNames,
) -> Result<(), StepError> {
    let access = api_access(&step.api, context)?;
    let data = json!({step.component.name(): json!(names).to_string()});
    match access
        .patch(
            &config_map_path("kube-system", RecordSettings::RECORD),
            &json!({"data": data}),
        )
        .await
    {
        Err(error) if error.status() == Some(404) => {
            let object = json!({"metadata": {"name": RecordSettings::RECORD}, "data": data});
            access
                .create("/api/v1/namespaces/kube-system/configmaps", &object)
                .await?;
        }
        result => result?,
    }
    Ok(())
}
