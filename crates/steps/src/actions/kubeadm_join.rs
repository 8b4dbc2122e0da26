//! Runs `kubeadm join`, or some of its phases, on a host.
//!
//! Invariant: a token is in no plan, receipt, argument list or error. Each call gets its own, in a
//! file that only root can read, and both are deleted when kubeadm has ended.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::ApiserverUrl;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility, Transient};

/// A call of `kubeadm join`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KubeadmJoin {
    /// What it does.
    pub part: JoinPart,
    /// The name of the host's Node.
    #[serde(default)]
    pub node: String,
    /// The apiserver that issues the token.
    pub api: ApiClient,
    /// The server that kubeadm asks, and that a new kubelet keeps using.
    pub server: ApiserverUrl,
    /// The JoinConfiguration. It names [`KubeadmJoin::DISCOVERY`].
    #[serde(serialize_with = "etcdha_model::serialize_recorded")]
    pub config: String,
    /// Preflight checks whose errors are only warnings.
    pub ignored_checks: Vec<String>,
    /// kubeadm's `certificatesDir`.
    #[serde(default)]
    pub certificates_dir: PathBuf,
    /// The files to put into [`KubeadmJoin::PATCHES`], by name. They may hold credentials.
    #[serde(skip)]
    pub patches: Transient<Vec<(String, String)>>,
    /// A directory on the host whose files go there, too: kubeadm reads only one directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub more_patches: Option<PathBuf>,
}

/// The parts in which a host becomes a master. A worker needs only [`JoinPart::Node`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JoinPart {
    /// Starts the kubelet, which registers the Node.
    Node,
    /// Writes the certificates, kubeconfigs and manifests of the control plane.
    ControlPlane,
    /// Labels and taints the Node. Only the receipts of releases before 0.3.0 have it.
    Mark,
}

impl fmt::Display for KubeadmJoin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.part {
            JoinPart::Node => "kubeadm: join the cluster",
            JoinPart::ControlPlane => "kubeadm: start the control plane",
            JoinPart::Mark => "kubeadm: mark it as a master",
        })
    }
}

impl Description for KubeadmJoin {
    fn reversibility(&self) -> Reversibility {
        match self.part {
            JoinPart::ControlPlane => Reversibility::Leaves("certificates stay"),
            JoinPart::Node | JoinPart::Mark => Reversibility::Irreversible("kubeadm reset".into()),
        }
    }
}

impl KubeadmJoin {
    /// The kubeconfig with the token, while kubeadm runs.
    pub const DISCOVERY: &str = "/run/etcdha-tool/discovery.conf";

    /// The directory with the patches, while kubeadm runs.
    pub const PATCHES: &str = "/run/etcdha-tool/patches";

    /// The manifests that [`JoinPart::ControlPlane`] writes, the apiserver's first.
    pub const MANIFESTS: [&str; 3] = [
        "/etc/kubernetes/manifests/kube-apiserver.yaml",
        "/etc/kubernetes/manifests/kube-controller-manager.yaml",
        "/etc/kubernetes/manifests/kube-scheduler.yaml",
    ];
}
