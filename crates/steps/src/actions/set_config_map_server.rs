//! Changes the server of a kubeconfig in a ConfigMap, and restarts kube-proxy if it is its own.

use std::fmt;

use etcdha_model::ApiserverUrl;
use etcdha_model::kubernetes::config_map_path;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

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
    #[serde(default, skip_serializing_if = "ProxyRestart::is_all")]
    pub restart: ProxyRestart,
}

/// Which pods of kube-proxy restart after the change of their ConfigMap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ProxyRestart {
    #[default]
    All,
    /// None yet. The ConfigMap keeps the mark [`SetConfigMapServer::RESTART_DUE`].
    Later,
    /// All but those of these Nodes, which have joined since the change.
    Except(Vec<String>),
}

impl ProxyRestart {
    fn is_all(&self) -> bool {
        *self == Self::All
    }
}

impl fmt::Display for SetConfigMapServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.restarts_kube_proxy() && self.from == self.to {
            write!(f, "restart kube-proxy")
        } else if self.restarts_kube_proxy() {
            write!(f, "restart kube-proxy with the endpoint")
        } else {
            write!(f, "put the endpoint into {}", self.name)
        }
    }
}

impl Description for SetConfigMapServer {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}

impl SetConfigMapServer {
    /// The annotation of a ConfigMap whose pods may still use the previous server, so that the next
    /// run restarts them if this one is killed. Its value is that server, or empty.
    pub const RESTART_DUE: &str = "etcdha.dev/restart-due";

    pub fn is_kube_proxy(&self) -> bool {
        self.name == "kube-proxy"
    }

    pub fn restarts_kube_proxy(&self) -> bool {
        self.is_kube_proxy() && self.restart != ProxyRestart::Later
    }

    pub fn path(&self) -> String {
        config_map_path(&self.namespace, &self.name)
    }
}
