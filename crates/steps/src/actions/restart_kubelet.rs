//! Restarts a kubelet with a new release, and waits until its Node shows that.

use std::fmt;

use etcdha_model::KubernetesVersion;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

/// Restarts the kubelet, and with it the control plane of its host, if that has one. On a host with a
/// member of etcd, [`RestartMember`](crate::RestartMember) does this, because it checks the quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartKubelet {}

impl fmt::Display for RestartKubelet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("restart the kubelet")
    }
}

impl Description for RestartKubelet {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}

/// Waits until a Node is ready with a release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitKubelet {
    pub api: ApiClient,
    /// The name of the Node.
    pub node: String,
    pub release: KubernetesVersion,
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitKubelet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "wait until it is ready with {}", self.release)
    }
}

impl Description for WaitKubelet {
    fn reversibility(&self) -> Reversibility {
        // A later failure is no reason to downgrade a kubelet that works.
        Reversibility::Irreversible("it works".into())
    }
}
