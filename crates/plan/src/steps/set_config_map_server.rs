//! Changes the server of a kubeconfig in a ConfigMap, and restarts kube-proxy if it is its own.

use std::fmt;

use etcdha_clients::apiserver::{ApiAccess, config_map_path};
use etcdha_manifest::kubeadm::kube_proxy::end_of_pause;
use etcdha_model::ApiserverUrl;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Operation;
use super::edit_kube_proxy::KubeProxyEdit;
pub(super) use super::kube_proxy::restart_kube_proxy;
use super::kube_proxy::roll_back_kube_proxy;
use super::set_server::swapped;
use super::wait_apiserver::INTERVAL;
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// The ConfigMap and its servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetConfigMapServer {
    /// The apiserver to use.
    pub api: ApiClient,
    /// The ConfigMap's namespace.
    pub namespace: String,
    pub name: String,
    /// The key of the kubeconfig.
    pub key: String,
    /// Its server now.
    pub from: ApiserverUrl,
    /// Its server afterwards. It is the same if only the restart is needed.
    pub to: ApiserverUrl,
}

impl fmt::Display for SetConfigMapServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_kube_proxy() && self.from == self.to {
            write!(f, "restart kube-proxy")
        } else if self.is_kube_proxy() {
            write!(f, "restart kube-proxy with the endpoint")
        } else {
            write!(f, "put the endpoint into {}", self.name)
        }
    }
}

impl Operation for SetConfigMapServer {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = self.api.access(context)?;
        if !self.swap(&access, &self.from, &self.to).await? {
            return Err(StepError::PreconditionFailed {
                what: format!("the ConfigMap {}", self.name),
                expected: format!("the server {}", self.from),
                found: "another".into(),
            });
        }
        if self.is_kube_proxy() {
            restart_kube_proxy(&access, progress).await?;
            self.finish_restart(&access).await?;
        }
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, _on: &str, _: &Outcome) -> Result<(), StepError> {
        let access = self.api.access(context)?;
        let previous = self.previous_server(&access).await?;
        if self.swap(&access, &self.to, &previous).await? && self.is_kube_proxy() {
            roll_back_kube_proxy(&access).await?;
            self.finish_restart(&access).await?;
        }
        Ok(())
    }
}

impl SetConfigMapServer {
    /// The annotation of a ConfigMap whose pods may still use the previous server, so that the next
    /// run restarts them if this one is killed. Its value is that server, or empty.
    pub const RESTART_DUE: &str = "etcdha.dev/restart-due";

    fn is_kube_proxy(&self) -> bool {
        self.name == "kube-proxy"
    }

    fn path(&self) -> String {
        config_map_path(&self.namespace, &self.name)
    }

    /// The server to go back to. If a killed run has made the edit, only the annotation knows it.
    async fn previous_server(&self, access: &ApiAccess) -> Result<ApiserverUrl, StepError> {
        if self.from != self.to {
            return Ok(self.from.clone());
        }
        let found = access.object(&self.path()).await?.unwrap_or_default();
        let marked = found["metadata"]["annotations"][Self::RESTART_DUE].as_str();
        let marked = marked.and_then(|server| server.parse().ok());
        Ok(marked.unwrap_or_else(|| self.from.clone()))
    }

    /// Ends the pause of the DaemonSet's rollout, and then removes the mark that it is due.
    async fn finish_restart(&self, access: &ApiAccess) -> Result<(), StepError> {
        let daemon_set = access.object(KubeProxyEdit::DAEMON_SET).await?;
        if let Some(patch) = daemon_set.as_ref().and_then(end_of_pause) {
            access.patch(KubeProxyEdit::DAEMON_SET, &patch).await?;
        }
        let patch = json!({"metadata": {"annotations": {Self::RESTART_DUE: null}}});
        Ok(access.patch(&self.path(), &patch).await?)
    }

    /// Returns false, and changes nothing, if the ConfigMap has neither server.
    async fn swap(
        &self,
        access: &ApiAccess,
        old: &ApiserverUrl,
        new: &ApiserverUrl,
    ) -> Result<bool, StepError> {
        let path = self.path();
        let edit = async || {
            let found = access.object(&path).await?.unwrap_or_default();
            let text = found["data"][&self.key].as_str();
            let Some(edited) = text.and_then(|text| swapped(text, old, new)) else {
                return Ok(false);
            };
            let mark = match found["metadata"]["annotations"][Self::RESTART_DUE].as_str() {
                Some(earlier) if old == new => earlier.to_owned(),
                _ => old.to_string(),
            };
            let metadata = json!({
                "resourceVersion": found["metadata"]["resourceVersion"],
                "annotations": {Self::RESTART_DUE: self.is_kube_proxy().then_some(mark)},
            });
            let patch = json!({"metadata": metadata, "data": {&self.key: edited}});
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
}
