//! The learner gets its vote.
//!
//! Invariant: the quorum is judged right before it. etcd goes by the learner's last known index, so it promotes one that has
//! just died.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::cluster::{ClusterAccess, LEARNER_NOT_READY, Membership, Shift, observe};
use crate::model::MemberId;
use crate::plan::engine::Progress;
use crate::plan::step::{Outcome, StepError, Undo};
use crate::plan::world::World;

use super::Work;
use super::member_list::{JoinTarget, demand_no_vote};

/// A promotion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promote {
    /// The member.
    pub member: JoinTarget,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for Promote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "promote {}", self.member.name)
    }
}

impl Work for Promote {
    fn undo(&self) -> Undo {
        Undo::None("remove it")
    }

    async fn run(
        &self,
        world: &mut World,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        promote(world.access()?, &self.member, self.deadline_seconds).await
    }

    async fn back(&self, world: &World, _on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        // There is no way back; this tells whether there is anything to come back from.
        demand_no_vote(world.access()?, &self.member).await
    }
}

/// Pause between two attempts to promote.
const PROMOTE_INTERVAL: Duration = Duration::from_millis(200);

/// How often a promotion is tried again while nobody answers: with the pauses between, that
/// outlasts an election and a leader that is started again.
const LOST_ANSWERS: u32 = 50;

/// What came of one attempt.
enum Attempt {
    Votes(MemberId),
    NotYet(String),
}

/// Promotes the learner, again and again while it is not in sync or its vote would be missed.
async fn promote(
    access: &ClusterAccess,
    member: &JoinTarget,
    deadline_seconds: u64,
) -> Result<Outcome, StepError> {
    let end = Instant::now() + Duration::from_secs(deadline_seconds);
    let mut lost = 0;
    loop {
        match promote_once(access, member).await {
            Ok(Attempt::Votes(id)) => return Ok(Outcome::Learner { id }),
            Ok(Attempt::NotYet(last)) if Instant::now() >= end => {
                return Err(StepError::Deadline {
                    what: format!("promotion of {}", member.name),
                    seconds: deadline_seconds,
                    last,
                });
            }
            Ok(Attempt::NotYet(_)) => {}
            Err(StepError::Cluster(error)) if error.is_transient() && lost < LOST_ANSWERS => {
                lost += 1;
            }
            Err(error) => return Err(error),
        }
        sleep(PROMOTE_INTERVAL).await;
    }
}

async fn promote_once(access: &ClusterAccess, member: &JoinTarget) -> Result<Attempt, StepError> {
    let membership = Membership::new(access);
    let members = membership.list().await?;
    let listed = members
        .iter()
        .find(|m| m.peer_urls.contains(&member.peer_url));
    let id = listed
        .map(|listed| listed.id)
        .ok_or_else(|| StepError::Moved {
            what: member.name.to_string(),
            expected: "a learner in the member list".into(),
            found: "none".into(),
        })?;
    let view = observe(access).await?;
    if let Some(learner) = view.learners().find(|it| it.info.id == id)
        && view.judge(Shift::Joins, learner, &[]).is_err()
    {
        return Ok(Attempt::NotYet(match learner.complaint() {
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
