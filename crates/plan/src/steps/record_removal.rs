//! Records in the cluster that an entry with `state: absent` takes effect, so that the entry does
//! not remove a later node of the same name.

use std::fmt;

use etcdha_clients::apiserver::NodeRemoval;
use etcdha_model::{MemberId, NodeName};
use serde::{Deserialize, Serialize};

use super::Operation;
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// The node whose removal begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRemoval {
    /// The apiserver to use.
    pub api: ApiClient,
    pub name: NodeName,
    /// The etcd member that it has.
    pub member: Option<MemberId>,
    /// What the record has said about this name so far.
    pub earlier: Option<NodeRemoval>,
}

impl fmt::Display for RecordRemoval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "record the removal of {}", self.name)
    }
}

impl Operation for RecordRemoval {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = self.api.access(context)?;
        let removal = NodeRemoval::beginning(&access, self.member).await?;
        NodeRemoval::store(&access, self.name.as_str(), Some(removal)).await?;
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, _on: &str, _: &Outcome) -> Result<(), StepError> {
        let access = self.api.access(context)?;
        Ok(NodeRemoval::store(&access, self.name.as_str(), self.earlier).await?)
    }
}
