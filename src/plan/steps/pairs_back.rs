//! Certificates taken back: the pairs before are put in place again, new ones are removed.
//!
//! Invariant: a pair is taken back as a whole or left as a whole. Where somebody has renewed one half since,
//! the other half of the old pair would not fit it.

use std::path::Path;

use zeroize::Zeroizing;

use crate::plan::step::{CreatedFile, Outcome, ReplacedFile, StepError};
use crate::plan::world::World;
use crate::sys::{files, look, pairs};

use super::expectation::{FileExpectation, sha256};
use super::issuing::remove_created;
use super::kept;
use super::make_leaves::LeafIssue;
use super::make_requests::RequestIssue;

/// Where a file that a step wrote stands by now.
#[derive(PartialEq, Eq)]
enum Found {
    /// As the step wrote it.
    Ours,
    /// As it was before.
    Before,
    /// Somebody has changed it since.
    Changed,
}

/// What a step did to one half of a pair.
#[derive(Clone, Copy)]
enum Half<'a> {
    Created(&'a CreatedFile),
    Replaced(&'a ReplacedFile),
}

impl Half<'_> {
    fn found(self, world: &World) -> Result<Found, StepError> {
        let (on, path, written) = match self {
            Self::Created(file) => (&file.on, &file.path, &file.sha256),
            Self::Replaced(file) => (&file.on, &file.path, &file.sha256),
        };
        let node = world.node(on)?;
        let now = hash_of(&node.local(path))?;
        if now.as_ref() == Some(written) {
            return Ok(Found::Ours);
        }
        let before = match self {
            Self::Created(_) => None,
            Self::Replaced(file) => hash_of(&node.local(&file.before.backup))?,
        };
        Ok(match now == before {
            true => Found::Before,
            false => Found::Changed,
        })
    }

    fn take_back(self, world: &World) -> Result<(), StepError> {
        match self {
            Self::Created(file) => Ok(files::remove(&world.node(&file.on)?.local(&file.path))?),
            Self::Replaced(file) => kept::put_back(world, &file.on, &file.path, &file.before),
        }
    }
}

fn hash_of(path: &Path) -> Result<Option<String>, StepError> {
    let found = files::read_optional(path)?.map(Zeroizing::new);
    Ok(found.map(|found| sha256(&found)))
}

/// Takes back pairs that a step has issued.
pub(in crate::plan) fn leaves(
    world: &World,
    leaves: &[LeafIssue],
    outcome: &Outcome,
) -> Result<(), StepError> {
    let mut first_error = None;
    for leaf in leaves {
        let result = match outcome {
            Outcome::Files { .. } => pair(world, leaf, outcome),
            // Killed between writing and recording.
            Outcome::Plain => unrecorded(world, leaf),
            // What was there already was renewed, not created, whatever has its path on another node.
            _ if leaf.replace => Ok(()),
            _ => {
                let on = leaf.on.as_str();
                let places = [(on, &*leaf.cert_path), (on, &*leaf.key_path)];
                remove_created(world, &places, outcome)
            }
        };
        // One pair that can't be taken back is no reason to keep the others.
        first_error = first_error.or(result.err());
    }
    first_error.map_or(Ok(()), Err)
}

/// The certificate comes first: it must not be seen without its key.
fn pair(world: &World, leaf: &LeafIssue, outcome: &Outcome) -> Result<(), StepError> {
    let halves = [&leaf.cert_path, &leaf.key_path];
    let halves = halves.map(|path| half(outcome, &leaf.on, path));
    let mut ours = Vec::new();
    for half in halves.into_iter().flatten() {
        match half.found(world)? {
            Found::Ours => ours.push(half),
            Found::Before => {}
            Found::Changed => return Err(changed(leaf)),
        }
    }
    ours.into_iter().try_for_each(|half| half.take_back(world))
}

fn half<'a>(outcome: &'a Outcome, on: &str, path: &Path) -> Option<Half<'a>> {
    let Outcome::Files {
        created, replaced, ..
    } = outcome
    else {
        return None;
    };
    let mut new = created.iter();
    let new = new.find(|file| file.on == on && file.path == path);
    let mut old = replaced.iter();
    let old = old.find(|file| file.on == on && file.path == path);
    new.map(Half::Created).or(old.map(Half::Replaced))
}

fn changed(leaf: &LeafIssue) -> StepError {
    StepError::Moved {
        what: format!("the {} pair of {}", leaf.kind, leaf.node),
        expected: "what this plan wrote".into(),
        found: "another, which is left as it is".into(),
    }
}

/// A certificate whose key stayed is put back by its copy, which is found by what the plan knew of it. A
/// new key's old one is known to nobody but the person who looks into the directory of copies.
fn unrecorded(world: &World, leaf: &LeafIssue) -> Result<(), StepError> {
    let node = world.node(&leaf.on)?;
    let (cert, key) = (node.local(&leaf.cert_path), node.local(&leaf.key_path));
    pairs::recover(&key, &cert)?;
    let Some(FileExpectation::Sha256 { hash }) = leaf.expect.as_ref().filter(|_| leaf.replace)
    else {
        return Ok(());
    };
    if hash_of(&cert)?.as_ref() == Some(hash) {
        return Ok(());
    }
    let kept = node.backups(&world.backup_dir);
    let copy = kept::backup_by_hash(world, node, &leaf.cert_path, hash);
    let old = files::read_optional(&node.local(&copy))?;
    match old.filter(|_| leaf.keeps_key) {
        Some(old) => {
            let mode = pairs::certificate_mode(&cert);
            Ok(files::write_atomic(&cert, &old, mode)?)
        }
        None => Err(StepError::Moved {
            what: format!("the {} pair of {}", leaf.kind, leaf.node),
            expected: "the one before".into(),
            found: format!(
                "another; copies of what was replaced are in {}",
                kept.display()
            ),
        }),
    }
}

/// Takes back requests and their keys, but no key that has a certificate by now: without its key the
/// certificate would be worth nothing.
pub(in crate::plan) fn requests(
    world: &World,
    requests: &[RequestIssue],
    outcome: &Outcome,
) -> Result<(), StepError> {
    for request in requests {
        let on = request.on.as_str();
        let has_certificate = look::exists(&world.node(on)?.local(&request.cert_path));
        let mut places = vec![(on, request.request_path.as_path())];
        places.extend((!has_certificate).then_some((on, request.key_path.as_path())));
        remove_created(world, &places, outcome)?;
        for (on, path) in places {
            if let Some(half) = half(outcome, on, path)
                && half.found(world)? == Found::Ours
            {
                half.take_back(world)?;
            }
        }
    }
    Ok(())
}
