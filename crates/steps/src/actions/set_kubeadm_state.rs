//! Puts `initial-cluster-state=existing` into `etcd.local.extraArgs` of the ConfigMap
//! `kubeadm-config`. Without it, `kubeadm upgrade` writes a manifest that bootstraps a new cluster
//! on an empty disk.
//!
//! The text is read when the step runs, because a restore brings back the snapshot's ConfigMap.

use std::fmt;

use etcdha_model::ApiserverUrl;
use serde::{Deserialize, Serialize};

use super::Description;
use crate::{CredentialFiles, Reversibility};

/// How to reach the ConfigMap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SetKubeadmState {
    /// The apiserver to use.
    pub url: ApiserverUrl,
    /// The client's credentials.
    pub credentials: CredentialFiles,
}

impl fmt::Display for SetKubeadmState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "set etcd's state to existing in kubeadm-config")
    }
}

impl Description for SetKubeadmState {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("the flag stays".into())
    }

    fn nodes(&self) -> Vec<&str> {
        let (CredentialFiles::Kubeconfig { on, .. } | CredentialFiles::Files { on, .. }) =
            &self.credentials;
        vec![on]
    }
}
