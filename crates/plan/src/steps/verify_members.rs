//! Verifies that all members answer linearizable reads and hold the same data.

use std::fmt;
use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, ClusterError, Consistency, observe, verify_consistency};
use serde::{Deserialize, Serialize};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// The expected membership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VerifyMembers {
    /// How many voting members there must be.
    pub voters: usize,
    /// True if the alarm NOSPACE was raised before the change, and is not its failure.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_full: bool,
}

impl VerifyMembers {
    /// Expects so many voters, and no alarm.
    pub fn of(voters: usize) -> Self {
        Self {
            voters,
            is_full: false,
        }
    }
}

impl fmt::Display for VerifyMembers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.voters {
            1 => write!(f, "verify: 1 member answers"),
            voters => write!(f, "verify: {voters} members equal at one revision"),
        }
    }
}

impl Operation for VerifyMembers {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }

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
