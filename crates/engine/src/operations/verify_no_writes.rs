//! Runs the step [`VerifyNoWrites`].

use etcdha_model::request::Query;
use etcdha_steps::{Outcome, VerifyNoWrites};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::remote_steps::client_writes;

impl Operation for VerifyNoWrites {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        for (on, log) in &self.logs {
            let last = client_writes(context.node(on.as_str())?, log)?.last;
            if let Some((term, index)) = last.filter(|last| !self.known.contains(last)) {
                return Err(StepError::PreconditionFailed {
                    what: format!("the log of {on}"),
                    expected: "no new write".into(),
                    found: format!(
                        "a client's write at term {term}, index {index}, which the restore would \
                         lose: the cluster has had a leader meanwhile (see {})",
                        Query::Status
                    ),
                });
            }
        }
        Ok(Outcome::Plain)
    }
}
