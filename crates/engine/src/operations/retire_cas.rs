//! Runs the step [`RetireCas`].

use etcdha_clients::apiserver::{ApiAccess, BootstrapToken};
use etcdha_host::files;
use etcdha_model::kubernetes::{PUBLISHED_CAS, PublishedCa, config_map_path};
use etcdha_pki::inspect::{CertificateFacts, certificates};
use etcdha_steps::certificate_file::{chains, with_chains};
use etcdha_steps::{Outcome, RetireCas};
use serde_json::json;

use super::Operation;
use super::issuing::pki;
use super::wait_apiserver::INTERVAL;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

/// The longest time for which a conflict with another writer is retried, in seconds.
const TIMEOUT_SECONDS: u64 = 10;

impl Operation for RetireCas {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = api_access(&self.api, context)?;
        for published in &PUBLISHED_CAS {
            let usual = self.directory.join(format!("{}.crt", published.ca));
            let file = context.path(on, &self.moved.place_of(usual))?;
            let present = certificates(&files::read(file)?).map_err(pki)?;
            let is_conflict =
                |error: &StepError| matches!(error, StepError::Api(it) if it.status() == Some(409));
            let poll = Poll::for_seconds(TIMEOUT_SECONDS, INTERVAL);
            poll.retry(is_conflict, async || {
                retire(&access, published, &present).await
            })
            .await?;
        }
        Ok(Outcome::Plain)
    }
}

/// If an apiserver trusts further CAs, it adds them again within a minute.
async fn retire(
    access: &ApiAccess,
    published: &PublishedCa,
    present: &[CertificateFacts],
) -> Result<(), StepError> {
    let path = config_map_path(published.namespace, published.name);
    let found = access.object(&path).await?.unwrap_or_default();
    let Some(text) = found["data"][published.key].as_str() else {
        return Ok(());
    };
    let unreadable = || {
        StepError::Message(format!(
            "{} in the ConfigMap {} can't be edited",
            published.key, published.name
        ))
    };
    let held = chains(text.as_bytes()).map_err(|_| unreadable())?;
    if held
        .iter()
        .flatten()
        .all(|ca| present.iter().any(|own| own.is_same_ca(ca)))
    {
        return Ok(());
    }
    if published.is_kubeconfig() {
        BootstrapToken::delete_of_everybody(access).await?;
    }
    let edited =
        with_chains(text.as_bytes(), &vec![present.to_vec(); held.len()]).ok_or_else(unreadable)?;
    let metadata = json!({"resourceVersion": found["metadata"]["resourceVersion"]});
    access
        .patch(
            &path,
            &json!({"metadata": metadata, "data": {published.key: *edited}}),
        )
        .await?;
    Ok(())
}
