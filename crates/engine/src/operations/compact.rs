//! Runs the step [`Compact`].

use etcdha_clients::etcd::{Connection, observe_settled};
use etcdha_model::Revision;
use etcdha_steps::{Compact, Outcome};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for Compact {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = context.access()?;
        let view = observe_settled(access).await?;
        let revision = match self.revision {
            Self::CURRENT => view.revision(),
            revision => Some(Revision(revision)),
        };
        let unknown = || StepError::Message("no member reports its revision".to_owned());
        let revision = revision.ok_or_else(unknown)?;
        // One request reaches all members, but only the one that is asked waits for its own work.
        for url in view.live_endpoints() {
            Connection::open(&url, access)
                .await?
                .compact(revision)
                .await?;
        }
        if !view.is_full() {
            Connection::to_any(&view.live_endpoints(), access)
                .await?
                .refresh_sizes()
                .await?;
        }
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, _: &str, _: &Outcome) -> Result<(), StepError> {
        let access = context.access()?;
        let connection = Connection::to_any(&access.endpoints, access).await?;
        if self.revision == Self::CURRENT {
            let why = "the compaction may have taken effect";
            return Err(StepError::Message(why.to_owned()));
        }
        if connection.is_compacted_to(Revision(self.revision)).await? {
            return Err(StepError::Message(
                "the compaction has taken effect".to_owned(),
            ));
        }
        Ok(())
    }
}
