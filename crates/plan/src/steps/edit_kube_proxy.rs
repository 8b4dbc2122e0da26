//! Changes a setting of kube-proxy. A later step restarts it; until then the DaemonSet's own
//! rollout is paused.
//!
//! The step records what is wanted and not the objects, because the DaemonSet's variables may hold
//! the password of an HTTP proxy.

use std::fmt;
use std::net::IpAddr;

use etcdha_clients::apiserver::{ApiAccess, config_map_path};
use etcdha_manifest::kubeadm::kube_proxy;
use etcdha_model::ApiserverUrl;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operation;
use super::set_config_map_server::SetConfigMapServer;
use super::wait_apiserver::INTERVAL;
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// The change, and how to reach the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EditKubeProxy {
    /// The apiserver to use.
    pub api: ApiClient,
    /// What changes.
    pub edit: KubeProxyEdit,
}

/// A change of kube-proxy. None takes anything away that it needs, so none is undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum KubeProxyEdit {
    /// In the mode `ipvs`, it leaves the virtual services at these addresses alone.
    Exclude(Vec<IpAddr>),
    /// It reaches the endpoint without an HTTP proxy.
    Bypass(ApiserverUrl),
    /// It knows an address for the endpoint's name, also on a node that has no front end.
    Alias {
        /// The endpoint's name.
        name: String,
        /// A master's address, or `None` to remove the alias.
        address: Option<IpAddr>,
    },
    /// Only the restart becomes due. A pod has a copy of `/etc/hosts` from its start.
    Restart,
}

impl KubeProxyEdit {
    /// The path of kube-proxy's DaemonSet in the API.
    pub const DAEMON_SET: &str = "/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy";

    /// Returns true if the ConfigMap or the DaemonSet lacks the change.
    pub fn is_due(&self, config_map: &Value, daemon_set: &Value) -> bool {
        self.config(config_map).is_some() || self.pod(daemon_set).is_some()
    }

    fn config(&self, config_map: &Value) -> Option<String> {
        let Self::Exclude(addresses) = self else {
            return None;
        };
        let config = config_map["data"][kube_proxy::CONFIG_KEY].as_str()?;
        kube_proxy::with_exclusions(config, addresses)
    }

    fn pod(&self, daemon_set: &Value) -> Option<Value> {
        match self {
            Self::Bypass(url) => {
                let endpoint = url.endpoint();
                let containers = kube_proxy::containers_with_bypass(daemon_set, &endpoint.host)?;
                Some(json!({"containers": containers}))
            }
            Self::Alias { name, address } => {
                let aliases = kube_proxy::aliases_with(daemon_set, name, *address)?;
                Some(json!({"hostAliases": aliases}))
            }
            Self::Exclude(_) | Self::Restart => None,
        }
    }
}

impl fmt::Display for EditKubeProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.edit {
            KubeProxyEdit::Exclude(_) => write!(f, "add the front end to ipvs.excludeCIDRs"),
            KubeProxyEdit::Bypass(_) => write!(f, "add the endpoint to kube-proxy's NO_PROXY"),
            KubeProxyEdit::Alias {
                address: Some(address),
                ..
            } => write!(f, "let kube-proxy fall back to {address}"),
            KubeProxyEdit::Alias { .. } => write!(f, "remove kube-proxy's fallback address"),
            KubeProxyEdit::Restart => write!(f, "record that kube-proxy has to restart"),
        }
    }
}

impl Operation for EditKubeProxy {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves(match self.edit {
            KubeProxyEdit::Exclude(_) | KubeProxyEdit::Restart => "the setting stays",
            KubeProxyEdit::Bypass(_) | KubeProxyEdit::Alias { .. } => {
                "the setting stays; if kube-proxy was not restarted, its update strategy is \
                 OnDelete until the next apply"
            }
        })
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = self.api.access(context)?;
        // The DaemonSet gets a new version with each change of its status.
        let is_conflict =
            |error: &StepError| matches!(error, StepError::Api(api) if api.status() == Some(409));
        let poll = Poll::for_seconds(30, INTERVAL);
        poll.retry(is_conflict, async || self.write(&access).await)
            .await?;
        Ok(Outcome::Plain)
    }
}

impl EditKubeProxy {
    /// The mark comes first, so that the next run restarts kube-proxy if this one is killed.
    async fn write(&self, access: &ApiAccess) -> Result<(), StepError> {
        let path = config_map_path("kube-system", "kube-proxy");
        let config_map = access.object(&path).await?.unwrap_or_default();
        let mark = config_map["metadata"]["annotations"][SetConfigMapServer::RESTART_DUE].as_str();
        let mut patch = json!({"metadata": {
            "resourceVersion": config_map["metadata"]["resourceVersion"],
            "annotations": {SetConfigMapServer::RESTART_DUE: mark.unwrap_or_default()},
        }});
        if let Some(config) = self.edit.config(&config_map) {
            patch["data"] = json!({kube_proxy::CONFIG_KEY: config});
        }
        access.patch(&path, &patch).await?;
        let daemon_set = access.object(KubeProxyEdit::DAEMON_SET).await?;
        let Some(daemon_set) = daemon_set else {
            return Ok(());
        };
        if let Some(pod) = self.edit.pod(&daemon_set) {
            let patch = kube_proxy::paused_edit(&daemon_set, &pod);
            access.patch(KubeProxyEdit::DAEMON_SET, &patch).await?;
        }
        Ok(())
    }
}
