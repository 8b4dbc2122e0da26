//! Runs the step [`RemoveFile`].

use etcdha_host::{files, stat};
use etcdha_steps::{FileExpectation, Outcome, RemoveFile};

use super::backup::backup_path;
use super::expectation::expect;
use super::{Operation, static_pod};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for RemoveFile {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let edit = || remove(context, on, self);
        static_pod::change(
            &context.hosts,
            context.node(on)?,
            &self.path,
            progress,
            edit,
        )
        .await
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        let edit = || restore(context, on, self);
        static_pod::change(&context.hosts, context.node(on)?, &self.path, &drop, edit).await
    }
}

/// Backs up the file and removes it.
fn remove(context: &Context, on: &str, file: &RemoveFile) -> Result<Outcome, StepError> {
    let node = context.node(on)?;
    let path = node.path(&file.path);
    let Some(found) = files::read_optional(&path)? else {
        return Ok(Outcome::Unchanged);
    };
    let hash = file.sha256.clone();
    expect(&file.path, &FileExpectation::Sha256 { hash }, Some(&found))?;
    let backup = node.path(backup_path(context, node, &file.path, &found));
    if let Some(parent) = backup.parent() {
        files::ensure_dir(parent, 0o700)?;
    }
    files::write_atomic(&backup, &found, 0o600)?;
    files::remove(&path)?;
    if let Some(directory) = path.parent() {
        files::sweep(directory);
    }
    Ok(Outcome::Plain)
}

/// Restores the file, unless the path exists again.
fn restore(context: &Context, on: &str, file: &RemoveFile) -> Result<(), StepError> {
    let node = context.node(on)?;
    let path = node.path(&file.path);
    if stat::exists(&path)? {
        return Ok(());
    }
    let copy = super::backup::backup_by_hash(context, node, &file.path, &file.sha256);
    let old = files::read(node.path(&copy))?;
    if let Some(parent) = path.parent() {
        files::ensure_dir(parent, 0o755)?;
    }
    Ok(files::write_new(&path, &old, file.mode)?)
}
