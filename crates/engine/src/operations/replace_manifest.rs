//! Replaces the manifest of a running component, and puts the old one back.

use std::path::Path;

use etcdha_host::files;
use etcdha_host::node::{Node, backup_name};
use etcdha_manifest::is_attempt_of;
use etcdha_model::is_recorded_as;
use etcdha_steps::{FileExpectation, Outcome, WriteFile, sha256};

use super::expectation::expect;
use super::{backup, static_pod};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

/// Backs the manifest up, writes the new one, and has the kubelet start its pod.
pub(super) async fn write(
    context: &Context,
    on: &str,
    file: &WriteFile,
    progress: &dyn Fn(Progress),
) -> Result<Outcome, StepError> {
    let node = context.node(on)?;
    let (found, text) = (
        files::read(node.path(&file.path))?,
        file.contents.as_bytes(),
    );
    if found == text {
        static_pod::start(&context.hosts, node, &file.path, progress).await?;
        return Ok(Outcome::Unchanged);
    }
    let outcome = check_and_back_up(context, on, file, &found)?;
    static_pod::replace(&context.hosts, node, &file.path, text, file.mode, progress).await?;
    Ok(outcome)
}

/// Backs up the manifest that was `found`, if it is the expected one. Returns the outcome that the step
/// has once `file` is written.
pub(super) fn check_and_back_up(
    context: &Context,
    on: &str,
    file: &WriteFile,
    found: &[u8],
) -> Result<Outcome, StepError> {
    // The attempt that retired it has backed up the original.
    if is_retired(context, context.node(on)?, file, found)? {
        return Ok(Outcome::Plain);
    }
    expect(&file.path, &file.expect, Some(found))?;
    let mut written = backup::Written::default();
    let before = backup::back_up(context, on, &file.path)?;
    written.add(on, &file.path, file.contents.as_bytes(), before);
    Ok(written.outcome(Vec::new()))
}

/// Restores the manifest that `file` has replaced. Returns false if there was nothing to restore.
pub(super) async fn put_back(
    context: &Context,
    on: &str,
    file: &WriteFile,
    outcome: &Outcome,
) -> Result<bool, StepError> {
    let node = context.node(on)?;
    let FileExpectation::Sha256 { hash } = &file.expect else {
        return Ok(false);
    };
    // Nothing was to be written.
    if *hash == sha256(file.contents.as_bytes()) {
        return Ok(false);
    }
    let found = files::read_optional(node.path(&file.path))?.unwrap_or_default();
    let is_ours = is_recorded_as(&found, &file.contents);
    // Someone else has changed it since, or nothing was written.
    if sha256(&found) == *hash || !(is_ours || is_retired(context, node, file, &found)?) {
        return Ok(false);
    }
    let backup = match outcome.backup() {
        Some(backup) => backup.to_owned(),
        // Killed before it was recorded, or written by an earlier run: find it by its hash.
        None => backup::backup_by_hash(context, node, &file.path, hash),
    };
    let old = files::read(node.path(&backup))?;
    if is_ours {
        remember_crash(context, node, &file.path, &found)?;
    }
    // If this run is killed, the manifest that worked stays.
    let fallback = if is_ours { &old } else { &found };
    static_pod::replace_through(
        &context.hosts,
        node,
        &file.path,
        fallback,
        &old,
        file.mode,
        &drop,
    )
    .await?;
    Ok(true)
}

/// True if `found` is the interim form of the expected manifest, left by a run that was killed
/// while the old pod stopped: see [`static_pod::replace`].
fn is_retired(
    context: &Context,
    node: &Node,
    file: &WriteFile,
    found: &[u8],
) -> Result<bool, StepError> {
    let FileExpectation::Sha256 { hash } = &file.expect else {
        return Ok(false);
    };
    let old = node.read(&backup::backup_by_hash(context, node, &file.path, hash))?;
    let found = String::from_utf8_lossy(found);
    Ok(old.is_some_and(|old| is_attempt_of(&found, &String::from_utf8_lossy(&old))))
}

/// Saves a manifest whose pod did not start. The kubelet remembers how often a pod with this exact
/// manifest crashed, so the next attempt must write a different one.
fn remember_crash(
    context: &Context,
    node: &Node,
    path: &Path,
    text: &[u8],
) -> Result<(), StepError> {
    let name = path.file_name().unwrap_or_default().display().to_string();
    let name = backup_name(Path::new(&format!("{name}.crashed")), &sha256(text));
    let copy = node.backups(&context.backup_dir).join(name);
    backup::save_best_effort(&node.path(&copy), text)
}
