//! Runs the step [`RemoveMember`].

use etcdha_clients::etcd::{Membership, observe};
use etcdha_steps::{Outcome, RemoveMember};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for RemoveMember {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = context.access()?;
        let view = observe(access).await?;
        let mut members = view.members.iter();
        let Some(member) = members.find(|member| member.info.id == self.id) else {
            return Ok(Outcome::Unchanged);
        };
        let quorum = view.quorum_status();
        let after = if member.info.is_learner {
            quorum
        } else {
            quorum.without(member.is_healthy())
        };
        let costs_nothing = self.is_leftover && view.has_quorum && member.status.is_err();
        // Another member may have failed since the plan was made.
        if !costs_nothing
            && after
                .fault_tolerance()
                .is_none_or(|spare| spare < self.spare)
        {
            return Err(StepError::PreconditionFailed {
                what: "the number of members that may fail once it is removed".into(),
                expected: self.spare.to_string(),
                found: after
                    .fault_tolerance()
                    .map_or("no quorum".into(), |spare| spare.to_string()),
            });
        }
        Membership::new(access).remove(self.id).await?;
        Ok(Outcome::Plain)
    }

    /// A removal is irreversible; this only checks whether it took effect.
    async fn undo(
        &self,
        context: &Context,
        _on: &str,
        _outcome: &Outcome,
    ) -> Result<(), StepError> {
        let members = Membership::new(context.access()?).list().await?;
        if members.iter().any(|member| member.id == self.id) {
            Ok(())
        } else {
            Err(StepError::PreconditionFailed {
                what: self.name.clone(),
                expected: "a member".into(),
                found: "none: it was removed".into(),
            })
        }
    }
}
