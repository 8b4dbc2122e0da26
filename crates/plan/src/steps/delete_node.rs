//! Deletes the Node object of a host that was reinstalled or reset, or is gone.

use std::fmt;

use etcdha_host::stat;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::set_server::KUBELET_CONF;
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};
use crate::target::Target;

/// The Node, which has no kubelet any more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteNode {
    /// The apiserver to use.
    pub api: ApiClient,
    pub name: String,
}

impl fmt::Display for DeleteNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "delete the Node {}", self.name)
    }
}

impl DeleteNode {
    fn path(&self) -> String {
        format!("/api/v1/nodes/{}", self.name)
    }
}

impl Operation for DeleteNode {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("its labels are lost".into())
    }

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
        self.api.access(context)?.delete(&self.path()).await?;
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, _on: &str, _: &Outcome) -> Result<(), StepError> {
        let found = self.api.access(context)?.object(&self.path()).await?;
        let gone = || StepError::Missing(format!("the Node {} is deleted", self.name));
        found.map(drop).ok_or_else(gone)
    }
}
