//! Runs the step [`SetClusterInfoCa`].

use etcdha_host::files;
use etcdha_model::kubernetes::config_map_path;
use etcdha_pki::inspect::{CertificateFacts, certificates};
use etcdha_steps::certificate_file::{chains, with_chains};
use etcdha_steps::{Outcome, SetClusterInfoCa};
use serde_json::json;

use super::Operation;
use super::issuing::pki;
use super::wait_apiserver::INTERVAL;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for SetClusterInfoCa {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let renewed = certificates(&files::read(context.path(on, &self.ca)?)?).map_err(pki)?;
        let (access, path) = (
            api_access(&self.api, context)?,
            config_map_path("kube-public", "cluster-info"),
        );
        let edit = async || {
            let found = access.object(&path).await?.unwrap_or_default();
            let Some(text) = found["data"]["kubeconfig"].as_str() else {
                return Ok(Outcome::Unchanged);
            };
            let unreadable =
                || StepError::Message("the kubeconfig in cluster-info can't be edited".to_owned());
            let mut all = chains(text.as_bytes()).map_err(|_| unreadable())?;
            let successor = |old: &CertificateFacts| {
                renewed
                    .iter()
                    .find(|it| it.public_key.same_key(&old.public_key))
            };
            // During a rotation it has further CAs, which stay. One that has none of ours is outdated.
            for chain in &mut all {
                *chain = if chain.iter().any(|old| successor(old).is_some()) {
                    chain
                        .iter()
                        .map(|old| successor(old).unwrap_or(old).clone())
                        .collect()
                } else {
                    renewed.clone()
                };
            }
            let text = with_chains(text.as_bytes(), &all).ok_or_else(unreadable)?;
            let metadata = json!({"resourceVersion": found["metadata"]["resourceVersion"]});
            access
                .patch(
                    &path,
                    &json!({"metadata": metadata, "data": {"kubeconfig": *text}}),
                )
                .await?;
            Ok(Outcome::Plain)
        };
        // The controller manager signs it whenever a token comes or goes.
        let is_conflict =
            |error: &StepError| matches!(error, StepError::Api(it) if it.status() == Some(409));
        Poll::for_seconds(10, INTERVAL)
            .retry(is_conflict, edit)
            .await
    }
}
