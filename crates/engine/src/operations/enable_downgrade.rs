//! Runs the step [`EnableDowngrade`].

use etcdha_clients::etcd::{Connection, observe_settled};
use etcdha_model::EtcdVersion;
use etcdha_steps::{EnableDowngrade, Outcome};

use super::Operation;
use super::wait_apiserver::INTERVAL;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

/// How long a rollback tries to cancel the downgrade, in seconds.
const CANCEL_SECONDS: u64 = 120;

impl Operation for EnableDowngrade {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        set(context, Some(&self.release))
            .await
            .map(|()| Outcome::Plain)
    }

    async fn undo(&self, context: &Context, _: &str, _: &Outcome) -> Result<(), StepError> {
        // etcd takes the request only while it knows the release of every member, and the rollback
        // has just restarted one.
        let poll = Poll::for_seconds(CANCEL_SECONDS, INTERVAL);
        poll.retry(|_| true, async || set(context, None).await)
            .await
    }
}

async fn set(context: &Context, target: Option<&EtcdVersion>) -> Result<(), StepError> {
    let access = context.access()?;
    let view = observe_settled(access).await?;
    if let Some(silent) = view.members.iter().find(|member| member.status.is_err()) {
        return Err(StepError::Message(format!(
            "{} does not answer, so the state of the downgrade is unknown",
            silent.info.display_name()
        )));
    }
    let mut statuses = view.members.iter().flat_map(|member| &member.status);
    if statuses.any(|status| status.downgrade.is_some()) != target.is_some() {
        Connection::to_any(&view.live_endpoints(), access)
            .await?
            .set_downgrade(target)
            .await?;
    }
    Ok(())
}
