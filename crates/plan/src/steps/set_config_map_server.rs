//! Changes the server of a kubeconfig in a ConfigMap, and restarts kube-proxy if it is its own.

use std::fmt;

use etcdha_clients::apiserver::{ApiAccess, config_map_path};
use etcdha_model::ApiserverUrl;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operation;
use super::set_server::swapped;
use super::wait_apiserver::INTERVAL;
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

const KUBE_PROXY: &str = "/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy";

/// Longest wait for kube-proxy, in seconds: this long, and a tenth of it for each node. Its pods
/// are replaced one at a time.
const ROLLOUT_TIMEOUT: u64 = 150;

/// The ConfigMap and its servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetConfigMapServer {
    /// The apiserver to use.
    pub api: ApiClient,
    /// The ConfigMap's namespace.
    pub namespace: String,
    /// Its name.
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
        if self.is_kube_proxy() {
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
        if self.swap(&access, [&self.from, &self.to], progress).await? {
            return Ok(Outcome::Plain);
        }
        Err(StepError::PreconditionFailed {
            what: format!("the ConfigMap {}", self.name),
            expected: format!("the server {}", self.from),
            found: "another".into(),
        })
    }

    async fn undo(&self, context: &Context, _on: &str, _: &Outcome) -> Result<(), StepError> {
        let access = self.api.access(context)?;
        let swapped = self.swap(&access, [&self.to, &self.from], &drop).await;
        swapped.map(drop)
    }
}

impl SetConfigMapServer {
    /// The annotation of a ConfigMap whose pods may still use the previous server, so that the next
    /// run restarts them if this one is killed.
    pub const RESTART_DUE: &str = "etcdha.dev/restart-due";

    fn is_kube_proxy(&self) -> bool {
        self.name == "kube-proxy"
    }

    /// Returns false, and changes nothing, if the ConfigMap has neither server.
    async fn swap(
        &self,
        access: &ApiAccess,
        [old, new]: [&ApiserverUrl; 2],
        progress: &dyn Fn(Progress),
    ) -> Result<bool, StepError> {
        let path = config_map_path(&self.namespace, &self.name);
        let edit = async || {
            let found = access.object(&path).await?.unwrap_or_default();
            let text = found["data"][&self.key].as_str();
            let Some(edited) = text.and_then(|text| swapped(text, old, new)) else {
                return Ok(false);
            };
            let metadata = json!({
                "resourceVersion": found["metadata"]["resourceVersion"],
                "annotations": {Self::RESTART_DUE: self.is_kube_proxy().then_some("")},
            });
            let patch = json!({"metadata": metadata, "data": {&self.key: edited}});
            access.patch(&path, &patch).await?;
            Ok(true)
        };
        // The controller manager signs `cluster-info` whenever a token comes or goes.
        let is_conflict =
            |error: &StepError| matches!(error, StepError::Api(it) if it.status() == Some(409));
        let poll = Poll::for_seconds(10, INTERVAL);
        let is_edited = poll.retry(is_conflict, edit).await?;
        if is_edited && self.is_kube_proxy() {
            restart_kube_proxy(access, progress).await?;
            let patch = json!({"metadata": {"annotations": {Self::RESTART_DUE: null}}});
            access.patch(&path, &patch).await?;
        }
        Ok(is_edited)
    }
}

/// Does what `kubectl rollout restart` does, and waits until as many pods run as before.
pub(super) async fn restart_kube_proxy(
    access: &ApiAccess,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    // A network plugin may have replaced it and left the ConfigMap.
    let Some(before) = access.object(KUBE_PROXY).await? else {
        return Ok(());
    };
    let restarted = json!({"kubectl.kubernetes.io/restartedAt": Timestamp::now().to_string()});
    let patch = json!({"spec": {"template": {"metadata": {"annotations": restarted}}}});
    access.patch(KUBE_PROXY, &patch).await?;
    let count = |set: &Value, name: &str| set["status"][name].as_u64().unwrap_or(0);
    let check = async || {
        let set = match access.object(KUBE_PROXY).await {
            Ok(set) => set.unwrap_or_default(),
            Err(error) => return Ok(Err(error_chain(&error))),
        };
        let is_seen = set["status"]["observedGeneration"] == set["metadata"]["generation"];
        let (new, all) = (
            count(&set, "updatedNumberScheduled"),
            count(&set, "desiredNumberScheduled"),
        );
        let running = count(&set, "numberAvailable");
        let is_done =
            is_seen && new >= all && running >= count(&before, "numberAvailable").min(all);
        let state = || format!("{new} of {all} pods are new, {running} run");
        Ok(is_done.then_some(()).ok_or_else(state))
    };
    let nodes = count(&before, "desiredNumberScheduled");
    let seconds = ROLLOUT_TIMEOUT.saturating_add(nodes.saturating_mul(ROLLOUT_TIMEOUT / 10));
    let poll = Poll::for_seconds(seconds, INTERVAL).reporting(progress);
    poll.until("the restart of kube-proxy", check).await
}
