//! Runs the step [`SetKubeadmState`].

use etcdha_clients::apiserver::KubeadmConfigMap;
use etcdha_manifest::kubeadm::ClusterConfiguration;
use etcdha_model::request::Query;
use etcdha_steps::{ApiClient, Outcome, SetKubeadmState};

use super::Operation;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for SetKubeadmState {
    /// An unavailable API must not fail a repair of etcd. The outcome reports the failure, and
    /// `status` keeps reporting it.
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        Ok(set(self, context)
            .await
            .unwrap_or_else(|why| Outcome::Noted {
                text: format!(
                    "kubeadm-config was NOT changed ({why}); see {}",
                    Query::Status
                ),
            }))
    }
}

async fn set(step: &SetKubeadmState, context: &Context) -> Result<Outcome, String> {
    let client = ApiClient {
        url: step.url.clone(),
        credentials: step.credentials.clone(),
    };
    let access = api_access(&client, context).map_err(|error| error.to_string())?;
    let found = KubeadmConfigMap::read(&access).await;
    let Some(found) = found.map_err(|error| error.to_string())? else {
        return Ok(Outcome::Unchanged);
    };
    let Some(edited) = ClusterConfiguration::with_existing_state(found.text())? else {
        return Ok(Outcome::Unchanged);
    };
    let replaced = found.replace(&access, &edited).await;
    replaced.map_err(|error| error.to_string())?;
    Ok(Outcome::Plain)
}
