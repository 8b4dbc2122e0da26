//! Adds a learner, a member that doesn't vote.

use std::fmt;

use etcdha_clients::etcd::{ClusterAccess, Membership};
use serde::{Deserialize, Serialize};

use super::member_list::{JoinTarget, learner_of};
use super::{Operation, WriteFile};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// The learner to add.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddLearner {
    pub member: JoinTarget,
    /// True if an earlier run has already added it. It is adopted, and removed like any other if it
    /// does not start.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub listed: bool,
    /// The next step, if an earlier run has left a manifest for the adopted learner. Undoing this
    /// step undoes that one too, even if it has not begun, because the pod would be in the way of
    /// the next attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest: Option<Box<WriteFile>>,
}

impl fmt::Display for AddLearner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.listed { "take over" } else { "add" };
        write!(f, "{verb} learner {}", self.member.peer_url)
    }
}

impl Operation for AddLearner {
    fn reversibility(&self) -> Reversibility {
        if self.listed {
            Reversibility::BestEffort("it is removed")
        } else {
            Reversibility::Exact
        }
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let membership = Membership::new(context.access()?);
        let id = membership.add_learner(&self.member.peer_url).await?;
        Ok(Outcome::Learner { id })
    }

    async fn undo(&self, context: &Context, _on: &str, outcome: &Outcome) -> Result<(), StepError> {
        remove(context.access()?, &self.member, outcome).await?;
        // The learner goes first, because its host may be gone.
        if let Some(manifest) = &self.manifest {
            let on = self.member.name.as_str();
            manifest.undo(context, on, &Outcome::Plain).await?;
        }
        Ok(())
    }
}

/// Removes the learner that the step added; never a voter, nor a learner that someone else has
/// added since.
async fn remove(
    access: &ClusterAccess,
    member: &JoinTarget,
    added: &Outcome,
) -> Result<(), StepError> {
    let members = Membership::new(access).list().await?;
    let Some(id) = learner_of(&members, member)? else {
        return Ok(());
    };
    if let Outcome::Learner { id: added } = added
        && *added != id
    {
        return Err(StepError::PreconditionFailed {
            what: member.name.to_string(),
            expected: format!("learner {added}"),
            found: format!("learner {id}, which another run has added"),
        });
    }
    Ok(Membership::new(access).remove(id).await?)
}
