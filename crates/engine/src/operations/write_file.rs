//! Runs the step [`WriteFile`].

use etcdha_host::{Host, files, systemd};
use etcdha_model::is_recorded_as;
use etcdha_steps::{FileExpectation, JoinTarget, Outcome, WriteFile};

use super::backup::{self, Written, back_up, backup_path, undo_writes};
use super::expectation::expect;
use super::member_list::ensure_not_voting;
use super::{Operation, static_pod};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for WriteFile {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let edit = || write(context, on, self);
        let node = context.node(on)?;
        let outcome = static_pod::change(&context.hosts, node, &self.path, progress, edit).await?;
        reload_if_edited_unit(self, &node.host)?;
        Ok(outcome)
    }

    async fn undo(&self, context: &Context, on: &str, outcome: &Outcome) -> Result<(), StepError> {
        match &self.starts {
            Some(member) => remove_joining_manifest(context, on, self, member).await,
            None => {
                let edit = || restore(context, on, self, outcome);
                static_pod::change(&context.hosts, context.node(on)?, &self.path, &drop, edit)
                    .await?;
                reload_if_edited_unit(self, &context.node(on)?.host)
            }
        }
    }
}

/// Otherwise systemd would restart the service with the old text.
fn reload_if_edited_unit(step: &WriteFile, host: &Host) -> Result<(), StepError> {
    let is_unit = step
        .path
        .ancestors()
        .any(|it| it.ends_with("systemd/system"));
    // A new drop-in changes a unit that systemd has loaded already.
    let directory = step
        .path
        .parent()
        .and_then(|directory| directory.extension());
    let is_edit = step.expect != FileExpectation::Absent || directory == Some("d".as_ref());
    if is_unit && is_edit && systemd::is_controllable(host)? {
        systemd::systemctl(host, &["daemon-reload"])?;
    }
    Ok(())
}

pub(crate) fn write(context: &Context, on: &str, file: &WriteFile) -> Result<Outcome, StepError> {
    let node = context.node(on)?;
    let path = context.path_on(node, &file.path);
    let (found, bytes) = (files::read_optional(&path)?, file.contents.as_bytes());
    if found.as_deref() == Some(bytes) {
        return Ok(Outcome::Unchanged);
    }
    expect(&file.path, &file.expect, found.as_deref())?;
    if let Some(parent) = path.parent() {
        files::ensure_dir(parent, 0o755)?;
    }
    let before = back_up(context, on, &file.path)?;
    match before {
        None => files::write_new(&path, bytes, file.mode)?,
        Some(_) => files::write_atomic(&path, bytes, file.mode)?,
    }
    let mut written = Written::default();
    written.add(on, &file.path, bytes, before);
    Ok(written.outcome(Vec::new()))
}

pub(crate) fn restore(
    context: &Context,
    on: &str,
    file: &WriteFile,
    outcome: &Outcome,
) -> Result<(), StepError> {
    if let Outcome::Files {
        created, replaced, ..
    } = outcome
    {
        return undo_writes(context, created, replaced);
    }
    let node = context.node(on)?;
    let path = context.path_on(node, &file.path);
    let found = files::read_optional(&path)?;
    let is_ours = found.is_some_and(|found| is_recorded_as(&found, &file.contents));
    match outcome {
        Outcome::Replaced { backup, .. } if is_ours => {
            let old = files::read(node.path(backup))?;
            Ok(files::write_atomic(&path, &old, file.mode)?)
        }
        // Killed between writing and recording: find the old file's backup by its hash.
        Outcome::Plain if is_ours => match &file.expect {
            FileExpectation::Absent => Ok(files::remove(&path)?),
            FileExpectation::Sha256 { hash } => {
                let copy = backup::backup_by_hash(context, node, &file.path, hash);
                let old = files::read(node.path(&copy))?;
                Ok(files::write_atomic(&path, &old, file.mode)?)
            }
        },
        Outcome::Created { .. } if is_ours => Ok(files::remove(&path)?),
        // Someone else has changed it since, or nothing was written.
        _ => Ok(()),
    }
}

/// Removes the manifest of a member whose join is abandoned, and saves a copy. The next attempt
/// must write a different manifest, because the kubelet remembers how often a pod with this one
/// crashed.
async fn remove_joining_manifest(
    context: &Context,
    on: &str,
    file: &WriteFile,
    member: &JoinTarget,
) -> Result<(), StepError> {
    ensure_not_voting(context.access()?, member).await?;
    let node = context.node(on)?;
    let path = context.path_on(node, &file.path);
    let Some(found) = files::read_optional(&path)? else {
        return static_pod::stop(
            &context.hosts,
            node,
            &file.path,
            file.contents.as_bytes(),
            &drop,
        )
        .await;
    };
    let is_old = file.expect == FileExpectation::of(&found);
    if !is_old && !is_recorded_as(&found, &file.contents) {
        // Someone else has changed it since.
        return Ok(());
    }
    let copy = backup_path(context, node, &file.path, &found);
    backup::save_best_effort(&node.path(&copy), &found)?;
    static_pod::stop(&context.hosts, node, &file.path, &found, &drop).await
}
