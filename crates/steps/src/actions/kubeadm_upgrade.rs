//! Runs the phases of `kubeadm upgrade` that restart neither a static pod nor the kubelet.

use std::fmt;

use etcdha_model::KubernetesVersion;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KubeadmUpgrade {
    pub part: UpgradePart,
    pub release: KubernetesVersion,
    /// The preflight checks whose errors are only warnings.
    pub ignored_checks: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum UpgradePart {
    /// The preflight checks for the whole cluster.
    CheckCluster,
    /// Those for one node.
    CheckNode,
    /// kubeadm's ConfigMaps and roles. With an API, also CoreDNS.
    Cluster(Option<Box<ApiClient>>),
    /// The kubelet's files. The settings in them stay.
    Kubelet,
}

impl fmt::Display for KubeadmUpgrade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.part {
            UpgradePart::CheckCluster => "check the cluster",
            UpgradePart::CheckNode => "check the host",
            UpgradePart::Cluster(None) => "upgrade its ConfigMaps",
            UpgradePart::Cluster(Some(_)) => "upgrade its ConfigMaps and CoreDNS",
            UpgradePart::Kubelet => "upgrade the kubelet's files",
        };
        write!(f, "kubeadm: {what}")
    }
}

impl Description for KubeadmUpgrade {
    fn reversibility(&self) -> Reversibility {
        match self.part {
            UpgradePart::CheckCluster | UpgradePart::CheckNode => Reversibility::NotNeeded,
            UpgradePart::Cluster(_) => Reversibility::Irreversible("finish the upgrade".into()),
            UpgradePart::Kubelet => Reversibility::Exact,
        }
    }
}
