//! Copies one of the operator's files to a host. Its contents appear in no plan or receipt.

use std::fmt;
use std::path::PathBuf;

use etcdha_host::files;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::Operation;
use super::backup::{Written, back_up, undo_writes};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// A file that only root may read on the host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CopySecret {
    /// The file on the operator's machine.
    pub from: PathBuf,
    /// The copy on the host.
    pub path: PathBuf,
}

impl fmt::Display for CopySecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "copy {} to {}", self.from.display(), self.path.display())
    }
}

impl Operation for CopySecret {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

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
