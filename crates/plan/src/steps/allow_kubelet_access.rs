//! Lets a new apiserver call the kubelets, as it does for `kubectl logs` and `kubectl exec`.
//!
//! Since May 2026, kubeadm issues the apiserver's client certificate without a group, and grants
//! the access by a ClusterRoleBinding. Only `kubeadm init` and `kubeadm upgrade apply` create that
//! binding, so an older cluster lacks it (kubernetes/kubeadm issue 3310).

use std::fmt;
use std::path::PathBuf;

use etcdha_pki::inspect::first_certificate;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Operation;
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
const BINDING: &str = "kubeadm:apiserver-kubelet-client";
const USER: &str = "kube-apiserver-kubelet-client";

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

impl Operation for AllowKubeletAccess {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("a new binding stays")
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let pem = context.node(on)?.read(&self.certificate)?;
        let certificate = first_certificate(&pem.unwrap_or_default()).map_err(|error| {
            StepError::Missing(format!("{} on {on}: {error}", self.certificate.display()))
        })?;
        if certificate.subject.text != format!("CN={USER}") {
            return Ok(Outcome::Unchanged);
        }
        let group = "rbac.authorization.k8s.io";
        let binding = json!({
            "apiVersion": format!("{group}/v1"),
            "kind": "ClusterRoleBinding",
            "metadata": {"name": BINDING},
            "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "system:kubelet-api-admin"},
            "subjects": [{"apiGroup": group, "kind": "User", "name": USER}],
        });
        match self.api.access(context)?.create(BINDINGS, &binding).await {
            Ok(()) => Ok(Outcome::Plain),
            Err(error) if error.status() == Some(409) => Ok(Outcome::Unchanged),
            Err(error) => Err(error.into()),
        }
    }
}
