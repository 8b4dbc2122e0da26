//! Changes the server of a kubeconfig on a node, and restarts the kubelet if the file is its own.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::ApiserverUrl;
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::file_name;
use crate::{ApiClient, Reversibility};

/// The file that a kubelet has once it has joined.
pub const KUBELET_CONF: &str = "/etc/kubernetes/kubelet.conf";

/// The file and its servers. No copy is kept, because the file may hold a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetServer {
    /// The kubeconfig.
    pub path: PathBuf,
    /// Its server now.
    pub from: ApiserverUrl,
    /// Its server afterwards. It is the same if only the restart is needed.
    pub to: ApiserverUrl,
    /// The kubelet that uses the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubelet: Option<Kubelet>,
}

/// How to see that a kubelet reaches the API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kubelet {
    /// The name of its Node.
    pub node: String,
    /// The apiserver to ask for its lease.
    pub api: ApiClient,
}

impl fmt::Display for SetServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = file_name(&self.path);
        match self.kubelet {
            Some(_) if self.from == self.to => write!(f, "restart the kubelet"),
            Some(_) => write!(f, "restart the kubelet with {}", self.to.endpoint().host),
            None => write!(f, "put the endpoint into {file}"),
        }
    }
}

impl Description for SetServer {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}

impl SetServer {
    /// Exists while the kubelet may still use the previous server, so that the next run restarts
    /// it if this one is killed. A reboot removes it, and restarts the kubelet too.
    pub const RESTART_DUE: &str = "/run/etcdha-restart-kubelet";
}
