//! Gets a kubelet new credentials in the way that it got its first ones: with a short-lived token, it
//! asks the cluster to sign a key of its own. Its pods keep running.
//!
//! Invariant: the old credentials are backed up before they are removed.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::ApiserverUrl;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapKubelet {
    /// The apiserver that makes the token.
    pub api: ApiClient,
    /// The server that the kubelet is going to use.
    pub server: ApiserverUrl,
    /// The cluster's CA on the node.
    pub ca: PathBuf,
    /// Longest wait for the certificate, in seconds.
    pub deadline_seconds: u64,
}

impl BootstrapKubelet {
    /// kubeadm's unit names this file, and the kubelet reads it if it has no valid credentials.
    pub const KUBECONFIG: &str = "/etc/kubernetes/bootstrap-kubelet.conf";
    /// The kubelet keeps its certificate and its key here, and renews them by itself.
    pub const CERTIFICATE: &str = "/var/lib/kubelet/pki/kubelet-client-current.pem";
}

impl fmt::Display for BootstrapKubelet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("get the kubelet a new certificate and kubeconfig")
    }
}

impl Description for BootstrapKubelet {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the new credentials are kept")
    }
}
