//! Runs the step [`CopySecret`].

use etcdha_host::files;
use etcdha_steps::{CopySecret, Outcome};
use zeroize::Zeroizing;

use super::Operation;
use super::backup::{Written, back_up, undo_writes};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for CopySecret {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let contents = Zeroizing::new(files::read(context.hosts.resolve(&self.from))?);
        let path = context.node(on)?.path(&self.path);
        if let Some(directory) = path.parent() {
            files::ensure_dir(directory, 0o700)?;
        }
        let before = back_up(context, on, &self.path)?;
        files::write_atomic(&path, &contents, 0o600)?;
        let mut written = Written::default();
        written.add(on, &self.path, &contents, before);
        Ok(written.outcome(Vec::new()))
    }

    async fn undo(&self, context: &Context, _on: &str, outcome: &Outcome) -> Result<(), StepError> {
        match outcome {
            Outcome::Files {
                created, replaced, ..
            } => undo_writes(context, created, replaced),
            _ => Ok(()),
        }
    }
}
