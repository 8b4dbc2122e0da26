//! Runs the step [`VerifyMembers`].

use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, observe, verify_consistency};
use etcdha_model::etcd::{ClusterError, Consistency};
use etcdha_steps::{Outcome, VerifyMembers};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for VerifyMembers {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        verify(context.access()?, self).await
    }
}

/// A member that was just promoted may need an election and a moment to answer.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(60);

/// Pause between two verifications.
const VERIFY_INTERVAL: Duration = Duration::from_millis(500);

/// Verifies that the expected members vote, answer linearizable reads and hold the same data.
async fn verify(access: &ClusterAccess, expected: &VerifyMembers) -> Result<Outcome, StepError> {
    // Different data never becomes equal by waiting.
    let may_pass =
        |error: &StepError| !matches!(error, StepError::Cluster(ClusterError::Inconsistent { .. }));
    let poll = Poll::new(VERIFY_TIMEOUT, VERIFY_INTERVAL);
    let found = poll
        .retry(may_pass, async || verify_once(access, expected).await)
        .await?;
    Ok(Outcome::Noted {
        text: found.to_string(),
    })
}

async fn verify_once(
    access: &ClusterAccess,
    expected: &VerifyMembers,
) -> Result<Consistency, StepError> {
    let (mut view, voters) = (observe(access).await?, expected.voters);
    if expected.is_full {
        view = view.ignoring_nospace();
    }
    let mut unhealthy = view.members.iter().filter_map(|member| {
        member
            .problem()
            .map(|why| format!("{}: {why}", member.info.display_name()))
    });
    if let Some(problem) = unhealthy.next() {
        return Err(StepError::Timeout {
            what: "an answer from every member".into(),
            seconds: VERIFY_TIMEOUT.as_secs(),
            last: problem,
        });
    }
    let found = view.voters().count();
    if found != voters {
        return Err(StepError::PreconditionFailed {
            what: "the number of voting members".into(),
            expected: voters.to_string(),
            found: found.to_string(),
        });
    }
    Ok(verify_consistency(access, &view.live_endpoints()).await?)
}
