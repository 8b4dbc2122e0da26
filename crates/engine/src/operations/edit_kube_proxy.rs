//! Runs the step [`EditKubeProxy`].

use etcdha_clients::apiserver::ApiAccess;
use etcdha_manifest::kubeadm::kube_proxy;
use etcdha_model::kubernetes::config_map_path;
use etcdha_steps::{EditKubeProxy, KubeProxyEdit, Outcome, SetConfigMapServer};
use serde_json::json;

use super::Operation;
use super::wait_apiserver::INTERVAL;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for EditKubeProxy {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = api_access(&self.api, context)?;
        // The DaemonSet gets a new version with each change of its status.
        let is_conflict =
            |error: &StepError| matches!(error, StepError::Api(api) if api.status() == Some(409));
        let poll = Poll::for_seconds(30, INTERVAL);
        poll.retry(is_conflict, async || write(self, &access).await)
            .await?;
        Ok(Outcome::Plain)
    }
}

/// The mark comes first, so that the next run restarts kube-proxy if this one is killed.
async fn write(step: &EditKubeProxy, access: &ApiAccess) -> Result<(), StepError> {
    let path = config_map_path("kube-system", "kube-proxy");
    let config_map = access.object(&path).await?.unwrap_or_default();
    let mark = config_map["metadata"]["annotations"][SetConfigMapServer::RESTART_DUE].as_str();
    let mut patch = json!({"metadata": {
        "resourceVersion": config_map["metadata"]["resourceVersion"],
        "annotations": {SetConfigMapServer::RESTART_DUE: mark.unwrap_or_default()},
    }});
    if let Some(config) = step.edit.config(&config_map) {
        patch["data"] = json!({kube_proxy::CONFIG_KEY: config});
    }
    access.patch(&path, &patch).await?;
    let daemon_set = access.object(KubeProxyEdit::DAEMON_SET).await?;
    let Some(daemon_set) = daemon_set else {
        return Ok(());
    };
    if let Some(pod) = step.edit.pod(&daemon_set) {
        let patch = kube_proxy::paused_edit(&daemon_set, &pod);
        access.patch(KubeProxyEdit::DAEMON_SET, &patch).await?;
    }
    Ok(())
}
