//! Runs `kubeadm reset` on a host that leaves the cluster.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// Stops the host's pods, and deletes its certificates, kubeconfigs and manifests. etcd's data stays
/// where the member's removal has set it aside.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KubeadmReset {
    /// kubeadm's `certificatesDir`.
    pub certificates_dir: PathBuf,
    /// The socket that the node's kubelet uses. kubeadm can't choose on a host that has two.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cri_socket: Option<String>,
}

impl fmt::Display for KubeadmReset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "kubeadm: reset the host")
    }
}

impl Description for KubeadmReset {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("join it again".into())
    }
}
