//! Runs the step [`AllowKubeletAccess`].

use etcdha_pki::inspect::first_certificate;
use etcdha_steps::{AllowKubeletAccess, Outcome};
use serde_json::json;

use super::Operation;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
const BINDING: &str = "kubeadm:apiserver-kubelet-client";
const USER: &str = "kube-apiserver-kubelet-client";

impl Operation for AllowKubeletAccess {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let pem = context.node(on)?.read(&self.certificate)?;
        let certificate = first_certificate(&pem.unwrap_or_default()).map_err(|error| {
            StepError::Message(format!("{} on {on}: {error}", self.certificate.display()))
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
        match api_access(&self.api, context)?
            .create(BINDINGS, &binding)
            .await
        {
            Ok(()) => Ok(Outcome::Plain),
            Err(error) if error.status() == Some(409) => Ok(Outcome::Unchanged),
            Err(error) => Err(error.into()),
        }
    }
}
