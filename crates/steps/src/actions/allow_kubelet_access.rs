//! Lets a new apiserver call the kubelets, as it does for `kubectl logs` and `kubectl exec`.
//!
//! Since May 2026, kubeadm issues the apiserver's client certificate without a group, and grants
//! the access by a ClusterRoleBinding. Only `kubeadm init` and `kubeadm upgrade apply` create that
//! binding, so an older cluster lacks it (kubernetes/kubeadm issue 3310).

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{ApiClient, Reversibility};

/// The certificate decides whether the binding is needed, and it exists only after the join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AllowKubeletAccess {
    /// The apiserver to use.
    pub api: ApiClient,
    /// The new apiserver's client certificate, on its host.
    pub certificate: PathBuf,
}

impl fmt::Display for AllowKubeletAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "let its apiserver call the kubelets")
    }
}

impl Description for AllowKubeletAccess {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("a new binding stays")
    }
}
