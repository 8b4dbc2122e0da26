//! Undoes the issuing of certificates: restores the previous pairs and removes new ones.
//!
//! Invariant: a pair is either restored as a whole or left alone. If someone has renewed one of its
//! files since, the other file of the old pair would not match it.

use std::path::Path;

use etcdha_host::{HostPath, files, pairs, stat};
use etcdha_steps::{
    CreatedFile, FileExpectation, LeafIssue, Outcome, ReplacedFile, RequestIssue, sha256,
};
use zeroize::Zeroizing;

use super::backup;
use super::issuing::remove_created;
use crate::context::Context;
use crate::error::StepError;

/// The current state of a file that a step wrote.
#[derive(PartialEq, Eq)]
enum FileState {
    /// As the step wrote it.
    Ours,
    /// As it was before.
    Before,
    /// Somebody has changed it since.
    Changed,
}

/// What a step did to the key file or the certificate file of a pair.
#[derive(Clone, Copy)]
enum WrittenFile<'a> {
    Created(&'a CreatedFile),
    Replaced(&'a ReplacedFile),
}

impl WrittenFile<'_> {
    fn state(self, context: &Context) -> Result<FileState, StepError> {
        let (on, path, written) = match self {
            Self::Created(file) => (&file.on, &file.path, &file.sha256),
            Self::Replaced(file) => (&file.on, &file.path, &file.sha256),
        };
        let node = context.node(on)?;
        let now = hash_of(&context.path_on(node, path))?;
        if now.as_ref() == Some(written) {
            return Ok(FileState::Ours);
        }
        let before = match self {
            Self::Created(_) => None,
            Self::Replaced(file) => hash_of(&node.path(&file.before.backup))?,
        };
        Ok(if now == before {
            FileState::Before
        } else {
            FileState::Changed
        })
    }

    fn undo(self, context: &Context) -> Result<(), StepError> {
        match self {
            // A copy of this key would give a host access that has not joined after all.
            Self::Created(file) => Ok(files::remove(&context.path(&file.on, &file.path)?)?),
            Self::Replaced(file) => {
                backup::back_up_new_key(context, &file.on, &file.path)?;
                backup::restore_backup(context, &file.on, &file.path, &file.before)
            }
        }
    }
}

fn hash_of(path: &HostPath) -> Result<Option<String>, StepError> {
    let found = files::read_optional(path)?.map(Zeroizing::new);
    Ok(found.map(|found| sha256(&found)))
}

/// Rolls back the pairs that a step issued.
pub(crate) fn leaves(
    context: &Context,
    leaves: &[LeafIssue],
    outcome: &Outcome,
) -> Result<(), StepError> {
    let mut first_error = None;
    for leaf in leaves {
        let result = match outcome {
            Outcome::Files { .. } => pair(context, leaf, outcome),
            // Killed between writing and recording.
            Outcome::Plain => unrecorded(context, leaf),
            // An existing pair was renewed, not created, even if the same path was created on
            // another node.
            _ if leaf.replace => Ok(()),
            _ => {
                let on = leaf.on.as_str();
                let places = [(on, &*leaf.cert_path), (on, &*leaf.key_path)];
                remove_created(context, &places, outcome)
            }
        };
        // One pair that can't be rolled back must not stop the others.
        first_error = first_error.or(result.err());
    }
    first_error.map_or(Ok(()), Err)
}

/// The certificate comes first: it must not be seen without its key.
fn pair(context: &Context, leaf: &LeafIssue, outcome: &Outcome) -> Result<(), StepError> {
    let pair_files = [&leaf.cert_path, &leaf.key_path];
    let pair_files = pair_files.map(|path| written_file(outcome, &leaf.on, path));
    let mut ours = Vec::new();
    for file in pair_files.into_iter().flatten() {
        match file.state(context)? {
            FileState::Ours => ours.push(file),
            FileState::Before => {}
            FileState::Changed => return Err(changed(leaf)),
        }
    }
    ours.into_iter().try_for_each(|file| file.undo(context))
}

fn written_file<'a>(outcome: &'a Outcome, on: &str, path: &Path) -> Option<WrittenFile<'a>> {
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
    new.map(WrittenFile::Created)
        .or(old.map(WrittenFile::Replaced))
}

fn changed(leaf: &LeafIssue) -> StepError {
    StepError::PreconditionFailed {
        what: format!("the {} pair of {}", leaf.kind, leaf.node),
        expected: "what this plan wrote".into(),
        found: "another, which is left as it is".into(),
    }
}

/// Rolls back a pair whose outcome was not recorded. If the key stayed, the certificate's backup is
/// found by the hash in the plan. The hash of a replaced key is unknown, so the operator has to
/// find it in the backup directory.
fn unrecorded(context: &Context, leaf: &LeafIssue) -> Result<(), StepError> {
    let node = context.node(&leaf.on)?;
    let (cert, key) = (
        context.path_on(node, &leaf.cert_path),
        context.path_on(node, &leaf.key_path),
    );
    pairs::recover(&key, &cert)?;
    let Some(FileExpectation::Sha256 { hash }) = leaf.expect.as_ref().filter(|_| leaf.replace)
    else {
        return Ok(());
    };
    if hash_of(&cert)?.as_ref() == Some(hash) {
        return Ok(());
    }
    let kept = node.backups(&context.backup_dir);
    let copy = backup::backup_by_hash(context, node, &leaf.cert_path, hash);
    let old = files::read_optional(node.path(&copy))?;
    match old.filter(|_| leaf.keeps_key) {
        Some(old) => {
            let mode = pairs::certificate_mode(&cert)?;
            Ok(files::write_atomic(&cert, &old, mode)?)
        }
        None => Err(StepError::PreconditionFailed {
            what: format!("the {} pair of {}", leaf.kind, leaf.node),
            expected: "the one before".into(),
            found: format!(
                "another; copies of what was replaced are in {}",
                kept.display()
            ),
        }),
    }
}

/// Rolls back signing requests and their keys, except a key that has a certificate by now, which
/// would be useless without it.
pub(crate) fn requests(
    context: &Context,
    requests: &[RequestIssue],
    outcome: &Outcome,
) -> Result<(), StepError> {
    for request in requests {
        let on = request.on.as_str();
        let has_certificate = stat::exists(&context.path(on, &request.cert_path)?)?;
        let mut places = vec![(on, request.request_path.as_path())];
        places.extend((!has_certificate).then_some((on, request.key_path.as_path())));
        remove_created(context, &places, outcome)?;
        for (on, path) in places {
            if let Some(file) = written_file(outcome, on, path)
                && file.state(context)? == FileState::Ours
            {
                file.undo(context)?;
            }
        }
    }
    Ok(())
}
