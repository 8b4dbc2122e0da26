//! A file is taken away; a copy of it is kept.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::plan::engine::Progress;
use crate::plan::step::{Outcome, StepError, Undo};
use crate::plan::world::World;
use crate::sys::{files, look};

use super::Work;
use super::expectation::{FileExpectation, expect};
use super::kept::backup_path;

/// A file to be taken away; a copy of it is kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RemoveFile {
    /// What it is, for people.
    pub what: String,
    /// Where.
    pub path: PathBuf,
    /// Permission bits, for the way back.
    pub mode: u32,
    /// SHA-256 of what must be there now.
    pub sha256: String,
}

impl fmt::Display for RemoveFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "remove {}", self.what)
    }
}

impl Work for RemoveFile {
    fn undo(&self) -> Undo {
        Undo::Exact
    }

    async fn run(
        &self,
        world: &mut World,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        remove(world, on, self)
    }

    async fn back(&self, world: &World, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        restore(world, on, self)
    }
}

/// Takes a file away and keeps a copy.
fn remove(world: &World, on: &str, file: &RemoveFile) -> Result<Outcome, StepError> {
    let node = world.node(on)?;
    let path = node.local(&file.path);
    let Some(found) = files::read_optional(&path)? else {
        return Ok(Outcome::Unchanged);
    };
    let hash = file.sha256.clone();
    expect(&file.path, &FileExpectation::Sha256 { hash }, Some(&found))?;
    let backup = node.local(&backup_path(world, node, &file.path, &found));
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

/// Puts it back where nobody else has put another.
fn restore(world: &World, on: &str, file: &RemoveFile) -> Result<(), StepError> {
    let node = world.node(on)?;
    let path = node.local(&file.path);
    if look::exists(&path) {
        return Ok(());
    }
    let copy = super::kept::backup_by_hash(world, node, &file.path, &file.sha256);
    let old = files::read(&node.local(&copy))?;
    if let Some(parent) = path.parent() {
        files::ensure_dir(parent, 0o755)?;
    }
    Ok(files::write_new(&path, &old, file.mode)?)
}
