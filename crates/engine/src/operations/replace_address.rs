//! Runs the step [`ReplaceAddress`].

use etcdha_clients::apiserver::ApiAccess;
use etcdha_model::kubernetes::config_map_path;
use etcdha_model::replace_word;
use etcdha_steps::{Outcome, PublishFrontend, ReplaceAddress};
use serde_json::json;

use super::Operation;
use super::kube_proxy::restart_kube_proxy;
use super::wait_apiserver::INTERVAL;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

/// Namespace, name and key. kube-proxy comes last, because its pods must restart.
const PLACES: [[&str; 3]; 4] = [
    ["kube-system", "kubeadm-config", "ClusterConfiguration"],
    ["kube-public", "cluster-info", "kubeconfig"],
    PublishFrontend::LOCATION,
    ["kube-system", "kube-proxy", "kubeconfig.conf"],
];

impl Operation for ReplaceAddress {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = api_access(&self.api, context)?;
        // The controller manager signs `cluster-info` whenever a token comes or goes.
        let is_conflict =
            |error: &StepError| matches!(error, StepError::Api(it) if it.status() == Some(409));
        let mut names_it = false;
        for place in PLACES {
            let edit = async || edit(self, &access, place).await;
            names_it = Poll::for_seconds(10, INTERVAL)
                .retry(is_conflict, edit)
                .await?;
        }
        if names_it {
            restart_kube_proxy(&access, &[], progress).await?;
        }
        Ok(Outcome::Plain)
    }
}

/// Returns whether the text names the new address, also if a killed run has put it there.
async fn edit(
    step: &ReplaceAddress,
    access: &ApiAccess,
    [namespace, name, key]: [&str; 3],
) -> Result<bool, StepError> {
    let path = config_map_path(namespace, name);
    let found = access.object(&path).await?.unwrap_or_default();
    let (text, to) = (
        found["data"][key].as_str().unwrap_or_default(),
        step.to.to_string(),
    );
    let edited = replace_word(text, &step.from.to_string(), &to);
    if edited != text {
        let metadata = json!({"resourceVersion": found["metadata"]["resourceVersion"]});
        access
            .patch(&path, &json!({"metadata": metadata, "data": {key: edited}}))
            .await?;
    }
    Ok(replace_word(&edited, &to, "") != edited)
}
