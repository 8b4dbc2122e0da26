//! Runs the step [`RefillTokens`].

use etcdha_clients::apiserver::{empty_token_secret, token_secrets};
use etcdha_steps::{Outcome, RefillTokens};

use super::Operation;
use super::wait_apiserver::INTERVAL;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for RefillTokens {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = api_access(&self.api, context)?;
        let outdated = async || {
            let mut found = token_secrets(&access).await?;
            found.retain(|(name, key_id)| {
                self.secrets.contains(name) && key_id.as_ref() != Some(&self.key_id)
            });
            Ok::<_, StepError>(found)
        };
        for (name, _) in outdated().await? {
            empty_token_secret(&access, &name).await?;
        }
        let check = async || {
            Ok(match outdated().await?.first() {
                Some((name, _)) => Err(format!("the controller manager has not filled {name}")),
                None => Ok(Outcome::Plain),
            })
        };
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).reporting(progress);
        poll.until("new tokens in the Secrets", check).await
    }
}
