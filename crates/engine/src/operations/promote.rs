//! Runs the step [`Promote`].

use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, LEARNER_NOT_READY, Membership, observe};
use etcdha_model::MemberId;
use etcdha_model::etcd::MembershipChange;
use etcdha_steps::{JoinTarget, Outcome, Promote};
use tokio::time::sleep;

use super::Operation;
use super::member_list::ensure_not_voting;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for Promote {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        promote(context.access()?, &self.member, self.deadline_seconds).await
    }

    async fn undo(
        &self,
        context: &Context,
        _on: &str,
        _outcome: &Outcome,
    ) -> Result<(), StepError> {
        // A promotion is irreversible; this only checks whether it took effect.
        ensure_not_voting(context.access()?, &self.member).await
    }
}

/// Pause between two attempts to promote.
const PROMOTE_INTERVAL: Duration = Duration::from_millis(200);

/// How often a promotion is retried while nobody answers. With the pauses, that outlasts an
/// election and a restart of the leader.
const MAX_TRANSIENT_ERRORS: u32 = 50;

/// The result of one attempt.
enum Attempt {
    Votes(MemberId),
    NotYet(String),
}

/// Promotes the learner, retrying while it is not in sync or its promotion would risk the quorum.
async fn promote(
    access: &ClusterAccess,
    member: &JoinTarget,
    deadline_seconds: u64,
) -> Result<Outcome, StepError> {
    let mut lost = 0;
    let attempt = async || loop {
        match promote_once(access, member).await {
            Ok(Attempt::Votes(id)) => return Ok(Ok(Outcome::Learner { id })),
            Ok(Attempt::NotYet(why)) => return Ok(Err(why)),
            // The outcome is unknown, so it is looked up even after the deadline.
            Err(StepError::Cluster(error))
                if error.is_transient() && lost < MAX_TRANSIENT_ERRORS =>
            {
                lost += 1;
                sleep(PROMOTE_INTERVAL).await;
            }
            Err(error) => return Err(error),
        }
    };
    let poll = Poll::for_seconds(deadline_seconds, PROMOTE_INTERVAL);
    poll.until(format!("promotion of {}", member.name), attempt)
        .await
}

async fn promote_once(access: &ClusterAccess, member: &JoinTarget) -> Result<Attempt, StepError> {
    let membership = Membership::new(access);
    let members = membership.list().await?;
    let listed = members
        .iter()
        .find(|m| m.peer_urls.contains(&member.peer_url));
    let id = listed
        .map(|listed| listed.id)
        .ok_or_else(|| StepError::PreconditionFailed {
            what: member.name.to_string(),
            expected: "a learner in the member list".into(),
            found: "none".into(),
        })?;
    let view = observe(access).await?;
    if let Some(learner) = view.learners().find(|it| it.info.id == id)
        && view
            .check_change(MembershipChange::Join, learner, &[])
            .is_err()
    {
        return Ok(Attempt::NotYet(match learner.problem() {
            Some(why) => format!("its vote would be needed, and it is not healthy: {why}"),
            None => "too few of the voting members work".to_owned(),
        }));
    }
    match membership.promote(id).await {
        Ok(()) => Ok(Attempt::Votes(id)),
        Err(error) => match error.server_message() {
            Some(text) if text.contains(LEARNER_NOT_READY) => {
                Ok(Attempt::NotYet(error.to_string()))
            }
            _ => Err(error.into()),
        },
    }
}
