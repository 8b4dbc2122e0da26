//! Runs the step [`Defragment`].

use etcdha_clients::etcd::{Connection, observe_settled};
use etcdha_model::bytes;
use etcdha_steps::{Defragment, Outcome};

use super::Operation;
use super::wait_apiserver::INTERVAL;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

/// Longest wait for the member to apply what it has missed, in seconds.
const CATCH_UP_TIMEOUT: u64 = 300;

impl Operation for Defragment {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = context.access()?;
        let view = observe_settled(access).await?.ignoring_nospace();
        let healthy = view.quorum_status().healthy;
        let member = view
            .member(self.id)
            .filter(|it| it.is_healthy() && healthy >= self.healthy);
        let member = member.ok_or_else(|| StepError::PreconditionFailed {
            what: "the cluster".into(),
            expected: format!("{} healthy members with {on}", self.healthy),
            found: healthy.to_string(),
        })?;
        let connection = Connection::to_any(&member.info.client_urls, access).await?;
        let before = connection.status().await?.db_size;
        connection.defragment().await?;
        let check = async || Ok(connection.empty_write().await.map_err(|it| it.to_string()));
        let poll = Poll::for_seconds(CATCH_UP_TIMEOUT, INTERVAL).reporting(progress);
        poll.until(format!("a write through {on}"), check).await?;
        let after = connection.status().await?.db_size;
        Ok(Outcome::Noted {
            text: format!("{} to {}", bytes(before), bytes(after)),
        })
    }
}
