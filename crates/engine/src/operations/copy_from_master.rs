//! Runs the step [`CopyFromMaster`].

use std::path::Path;

use etcdha_host::node::Node;
use etcdha_host::{files, parallel_map, program, stat, transfer};
use etcdha_steps::{CopyFromMaster, Outcome};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

fn remove_markers(step: &CopyFromMaster, target: &Node) -> Result<(), StepError> {
    for directory in &step.directories {
        files::remove(target.path(directory.join(CopyFromMaster::UNFINISHED)))?;
    }
    Ok(())
}

fn copy(path: &Path, source: &Node, target: &Node) -> Result<(), StepError> {
    let (from, to) = (source.path(path), target.path(path));
    if !stat::exists(&to)? {
        if let Some(directory) = to.parent() {
            files::ensure_dir(directory, 0o755)?;
        }
        let is_public = stat::require(&from)?.mode & 0o004 != 0
            && path.extension().is_none_or(|it| it != "key");
        transfer::copy(&from, &to, if is_public { 0o644 } else { 0o600 })?;
    }
    if program::digest(&to)? == program::digest(&from)? {
        return Ok(());
    }
    Err(StepError::PreconditionFailed {
        what: to.to_string(),
        expected: format!("the same as on {}", source.name),
        found: "another file".into(),
    })
}

impl Operation for CopyFromMaster {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (source, target) = (context.node(self.from.as_str())?, context.node(on)?);
        for directory in &self.directories {
            let mode = stat::require(source.path(directory))?.mode;
            files::ensure_dir(target.path(directory), mode & 0o777)?;
            files::write_atomic(target.path(directory.join(Self::UNFINISHED)), b"", 0o600)?;
        }
        let copies = parallel_map(&self.paths, |path| copy(path, source, target));
        copies.into_iter().collect::<Result<(), _>>()?;
        remove_markers(self, target)?;
        Ok(Outcome::Plain)
    }

    /// Removes a file only while the other master has the same.
    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        let (source, target) = (context.node(self.from.as_str())?, context.node(on)?);
        for path in &self.paths {
            if program::digest(target.path(path))? == program::digest(source.path(path))? {
                files::remove(target.path(path))?;
            }
        }
        remove_markers(self, target)
    }
}
