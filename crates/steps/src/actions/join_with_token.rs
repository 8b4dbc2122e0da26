//! Runs `kubeadm join` on a worker, with a token that the operator has given.
//!
//! Invariant: the token is in no plan, receipt, argument list or error.

use std::fmt;

use etcdha_model::ApiserverUrl;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::Description;
use crate::{Reversibility, Transient};

/// A call of `kubeadm join`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct JoinWithToken {
    /// The server that kubeadm asks, and that the kubelet keeps using.
    pub server: ApiserverUrl,
    /// The CA certificates that verify it, as PEM.
    pub ca: String,
    /// The JoinConfiguration. It names [`super::KubeadmJoin::DISCOVERY`].
    pub config: String,
    /// Preflight checks whose errors are only warnings.
    pub ignored_checks: Vec<String>,
    #[serde(skip)]
    pub token: Transient<JoinToken>,
}

/// A bootstrap token. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken(pub Zeroizing<String>);

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinToken").finish_non_exhaustive()
    }
}

impl fmt::Display for JoinWithToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("kubeadm: join the cluster")
    }
}

impl Description for JoinWithToken {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("kubeadm reset".into())
    }
}
