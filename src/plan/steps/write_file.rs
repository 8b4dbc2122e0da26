//! A file that holds no secret is written.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::plan::engine::Progress;
use crate::plan::step::{Outcome, StepError, Undo};
use crate::plan::world::World;
use crate::sys::files;

use super::Work;
use super::expectation::{FileExpectation, expect};
use super::kept;
use super::kept::{Written, backup_path, keep, take_back};
use super::member_list::{JoinTarget, demand_no_vote};

/// A file to be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WriteFile {
    /// What it is, for people: `etcd.yaml (existing, 2 members)`.
    pub what: String,
    /// Where.
    pub path: PathBuf,
    /// Permission bits.
    pub mode: u32,
    /// The whole text.
    pub contents: String,
    /// What must be there now.
    pub expect: FileExpectation,
    /// The joining member that this file starts. Taking the file back then removes it whatever an
    /// earlier run left there, and only while that member does not vote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub starts: Option<JoinTarget>,
}

impl fmt::Display for WriteFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "write {}", self.what)
    }
}

impl Work for WriteFile {
    fn undo(&self) -> Undo {
        Undo::Exact
    }

    async fn run(
        &self,
        world: &mut World,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        write(world, on, self)
    }

    async fn back(&self, world: &World, on: &str, outcome: &Outcome) -> Result<(), StepError> {
        match &self.starts {
            Some(member) => remove_starter(world, on, self, member).await,
            None => restore(world, on, self, outcome),
        }
    }
}

pub(in crate::plan) fn write(
    world: &World,
    on: &str,
    file: &WriteFile,
) -> Result<Outcome, StepError> {
    let node = world.node(on)?;
    let path = node.local(&file.path);
    let found = files::read_optional(&path)?;
    if found.as_deref() == Some(file.contents.as_bytes()) {
        return Ok(Outcome::Unchanged);
    }
    expect(&file.path, &file.expect, found.as_deref())?;
    if let Some(parent) = path.parent() {
        files::ensure_dir(parent, 0o755)?;
    }
    let before = keep(world, on, &file.path)?;
    match before {
        None => files::write_new(&path, file.contents.as_bytes(), file.mode)?,
        Some(_) => files::write_atomic(&path, file.contents.as_bytes(), file.mode)?,
    }
    let mut written = Written::default();
    written.add(on, &file.path, file.contents.as_bytes(), before);
    Ok(written.outcome(Vec::new()))
}

pub(in crate::plan) fn restore(
    world: &World,
    on: &str,
    file: &WriteFile,
    outcome: &Outcome,
) -> Result<(), StepError> {
    if let Outcome::Files {
        created, replaced, ..
    } = outcome
    {
        return take_back(world, created, replaced);
    }
    let node = world.node(on)?;
    let path = node.local(&file.path);
    let found = files::read_optional(&path)?;
    let is_ours = found.as_deref() == Some(file.contents.as_bytes());
    match outcome {
        Outcome::Replaced { backup, .. } if is_ours => {
            let old = files::read(&node.local(backup))?;
            Ok(files::write_atomic(&path, &old, file.mode)?)
        }
        // Killed between writing and recording: what stood there before is known by its hash.
        Outcome::Plain if is_ours => match &file.expect {
            FileExpectation::Absent => Ok(files::remove(&path)?),
            FileExpectation::Sha256 { hash } => {
                let copy = kept::backup_by_hash(world, node, &file.path, hash);
                let old = files::read(&node.local(&copy))?;
                Ok(files::write_atomic(&path, &old, file.mode)?)
            }
        },
        Outcome::Created { .. } if is_ours => Ok(files::remove(&path)?),
        // Somebody else's work by now, or nothing was written.
        _ => Ok(()),
    }
}

/// Removes the manifest of a member that joins no longer, and keeps a copy: the next attempt must
/// write another text, because the kubelet remembers how often a pod of this one crashed.
async fn remove_starter(
    world: &World,
    on: &str,
    file: &WriteFile,
    member: &JoinTarget,
) -> Result<(), StepError> {
    demand_no_vote(world.access()?, member).await?;
    let node = world.node(on)?;
    let path = node.local(&file.path);
    let Some(found) = files::read_optional(&path)? else {
        return Ok(());
    };
    let is_old = file.expect == FileExpectation::of(&found);
    if !is_old && found != file.contents.as_bytes() {
        // Somebody else's work by now.
        return Ok(());
    }
    let copy = backup_path(world, node, &file.path, &found);
    kept::remember(&node.local(&copy), &found)?;
    Ok(files::remove(&path)?)
}
