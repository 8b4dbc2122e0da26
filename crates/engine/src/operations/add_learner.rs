//! Runs the step [`AddLearner`].

use etcdha_clients::etcd::{ClusterAccess, Membership};
use etcdha_steps::{AddLearner, JoinTarget, Outcome};

use super::Operation;
use super::member_list::learner_of;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for AddLearner {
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
