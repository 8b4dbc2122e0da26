//! Runs the step [`PutFiles`].

use etcdha_host::{files, program};
use etcdha_steps::{Outcome, PutFiles};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for PutFiles {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        if self.files().len() != self.paths.len() {
            return Err(StepError::Message("this step has no contents".into()));
        }
        for file in self.files() {
            let path = context.path(on, &file.path)?;
            if program::digest(&path)?.is_none() {
                if let Some(directory) = path.parent() {
                    files::ensure_dir(directory, 0o755)?;
                }
                files::write_new(&path, &file.contents, file.mode)?;
            }
            if program::digest(&path)? != Some(file.sha256()) {
                return Err(StepError::PreconditionFailed {
                    what: path.to_string(),
                    expected: "no file, or the one that is to be written".into(),
                    found: "another file".into(),
                });
            }
        }
        Ok(Outcome::Plain)
    }
}
