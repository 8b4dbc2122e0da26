//! Removes a node's front end, also from its kernel, by running `frontend clean` there.

use std::fmt;

use etcdha_model::request::WorkflowRequest;
use serde::{Deserialize, Serialize};

use super::{Operation, tool};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// The step has no parameters: the node's own files say what is there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CleanFrontend {}

impl fmt::Display for CleanFrontend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("remove the front end")
    }
}

impl Operation for CleanFrontend {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible(WorkflowRequest::Apply.to_string())
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        tool::frontend(context.node(on)?, &["clean"])?;
        Ok(Outcome::Plain)
    }

    async fn undo(&self, _: &Context, on: &str, _: &Outcome) -> Result<(), StepError> {
        Err(StepError::Missing(format!(
            "{on} may have lost its front end"
        )))
    }
}
