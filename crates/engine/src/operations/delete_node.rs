//! Runs the step [`DeleteNode`].

use etcdha_clients::apiserver::save_labels;
use etcdha_host::stat;
use etcdha_steps::{DeleteNode, KUBELET_CONF, Outcome, Target};

use super::Operation;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for DeleteNode {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        // A host that is gone can't be asked.
        if Target::from(on) != Target::Cluster
            && stat::exists(context.path(on, KUBELET_CONF.as_ref())?)?
        {
            return Err(StepError::PreconditionFailed {
                what: on.to_owned(),
                expected: "a host that has not joined".into(),
                found: KUBELET_CONF.into(),
            });
        }
        let access = api_access(&self.api, context)?;
        if self.saves_labels {
            save_labels(&access, &self.name).await?;
        }
        access.delete(&self.path()).await?;
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, _on: &str, _: &Outcome) -> Result<(), StepError> {
        let found = api_access(&self.api, context)?.object(&self.path()).await?;
        let gone = || StepError::Message(format!("the Node {} is deleted", self.name));
        found.map(drop).ok_or_else(gone)
    }
}
