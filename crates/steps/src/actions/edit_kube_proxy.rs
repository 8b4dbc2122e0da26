//! Changes a setting of kube-proxy. A later step restarts it; until then the DaemonSet's own
//! rollout is paused.
//!
//! The step records what is wanted and not the objects, because the DaemonSet's variables may hold
//! the password of an HTTP proxy.

use std::fmt;
use std::net::IpAddr;

use etcdha_manifest::kubeadm::kube_proxy;
use etcdha_model::ApiserverUrl;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Description;
use crate::{ApiClient, Reversibility};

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
    /// It runs the release of the masters, after their upgrade or a restore of older data.
    Image { from: String, to: String },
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

    pub fn config(&self, config_map: &Value) -> Option<String> {
        let Self::Exclude(addresses) = self else {
            return None;
        };
        let config = config_map["data"][kube_proxy::CONFIG_KEY].as_str()?;
        kube_proxy::with_exclusions(config, addresses)
    }

    pub fn pod(&self, daemon_set: &Value) -> Option<Value> {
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
            Self::Image { from, to } => {
                let containers = kube_proxy::containers_with_image(daemon_set, from, to)?;
                Some(json!({"containers": containers}))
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
            KubeProxyEdit::Image { to, .. } => write!(f, "give kube-proxy the image {to}"),
            KubeProxyEdit::Restart => write!(f, "record that kube-proxy has to restart"),
        }
    }
}

impl Description for EditKubeProxy {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves(match self.edit {
            KubeProxyEdit::Exclude(_) | KubeProxyEdit::Restart => "the setting stays",
            KubeProxyEdit::Bypass(_)
            | KubeProxyEdit::Alias { .. }
            | KubeProxyEdit::Image { .. } => {
                "the setting stays; if kube-proxy was not restarted, its update strategy is \
                 OnDelete until the next apply"
            }
        })
    }
}
