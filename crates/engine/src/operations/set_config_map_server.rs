//! Runs the step [`SetConfigMapServer`].

use etcdha_clients::apiserver::ApiAccess;
use etcdha_manifest::kubeadm::kube_proxy::end_of_pause;
use etcdha_model::ApiserverUrl;
use etcdha_steps::{KubeProxyEdit, Outcome, ProxyRestart, SetConfigMapServer};
use serde_json::json;

use super::Operation;
use super::kube_proxy::{restart_kube_proxy, roll_back_kube_proxy};
use super::set_server::swapped;
use super::wait_apiserver::INTERVAL;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for SetConfigMapServer {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = api_access(&self.api, context)?;
        if !swap(self, &access, &self.from, &self.to).await? {
            return Err(StepError::PreconditionFailed {
                what: format!("the ConfigMap {}", self.name),
                expected: format!("the server {}", self.from),
                found: "another".into(),
            });
        }
        if self.restarts_kube_proxy() {
            let spared = match &self.restart {
                ProxyRestart::Except(nodes) => &nodes[..],
                ProxyRestart::All | ProxyRestart::Later => &[],
            };
            restart_kube_proxy(&access, spared, progress).await?;
            finish_restart(self, &access).await?;
        }
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, _on: &str, _: &Outcome) -> Result<(), StepError> {
        let access = api_access(&self.api, context)?;
        let previous = previous_server(self, &access).await?;
        if swap(self, &access, &self.to, &previous).await? && self.is_kube_proxy() {
            roll_back_kube_proxy(&access).await?;
            finish_restart(self, &access).await?;
        }
        Ok(())
    }
}

/// The server to go back to. If a killed run has made the edit, only the annotation knows it.
async fn previous_server(
    step: &SetConfigMapServer,
    access: &ApiAccess,
) -> Result<ApiserverUrl, StepError> {
    if step.from != step.to {
        return Ok(step.from.clone());
    }
    let found = access.object(&step.path()).await?.unwrap_or_default();
    let marked = found["metadata"]["annotations"][SetConfigMapServer::RESTART_DUE].as_str();
    let marked = marked.and_then(|server| server.parse().ok());
    Ok(marked.unwrap_or_else(|| step.from.clone()))
}

/// Ends the pause of the DaemonSet's rollout, and then removes the mark that it is due.
async fn finish_restart(step: &SetConfigMapServer, access: &ApiAccess) -> Result<(), StepError> {
    let daemon_set = access.object(KubeProxyEdit::DAEMON_SET).await?;
    if let Some(patch) = daemon_set.as_ref().and_then(end_of_pause) {
        access.patch(KubeProxyEdit::DAEMON_SET, &patch).await?;
    }
    let patch = json!({"metadata": {"annotations": {SetConfigMapServer::RESTART_DUE: null}}});
    Ok(access.patch(&step.path(), &patch).await?)
}

/// Returns false, and changes nothing, if the ConfigMap has neither server.
async fn swap(
    step: &SetConfigMapServer,
    access: &ApiAccess,
    old: &ApiserverUrl,
    new: &ApiserverUrl,
) -> Result<bool, StepError> {
    let path = step.path();
    let edit = async || {
        let found = access.object(&path).await?.unwrap_or_default();
        let text = found["data"][&step.key].as_str();
        let Some(edited) = text.and_then(|text| swapped(text, old, new)) else {
            return Ok(false);
        };
        let mark = match found["metadata"]["annotations"][SetConfigMapServer::RESTART_DUE].as_str()
        {
            Some(earlier) if old == new => earlier.to_owned(),
            _ => old.to_string(),
        };
        let metadata = json!({
            "resourceVersion": found["metadata"]["resourceVersion"],
            "annotations": {SetConfigMapServer::RESTART_DUE: step.is_kube_proxy().then_some(mark)},
        });
        let patch = json!({"metadata": metadata, "data": {&step.key: edited}});
        access.patch(&path, &patch).await?;
        Ok(true)
    };
    // The controller manager signs `cluster-info` whenever a token comes or goes.
    let is_conflict =
        |error: &StepError| matches!(error, StepError::Api(api) if api.status() == Some(409));
    Poll::for_seconds(10, INTERVAL)
        .retry(is_conflict, edit)
        .await
}
