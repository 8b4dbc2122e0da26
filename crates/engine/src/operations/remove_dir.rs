//! Runs the step [`RemoveDir`].

use etcdha_host::files;
use etcdha_steps::{Outcome, RemoveDir};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for RemoveDir {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let path = context.node(on)?.path(&self.path);
        if self.whole {
            files::remove_tree(&path)?;
        } else {
            files::remove_empty_dir(&path)?;
        }
        Ok(Outcome::Plain)
    }
}
