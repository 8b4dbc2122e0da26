//! The restore's target directory: empty before, filled atomically, and emptied again on rollback
//! if no etcd has used it.
//!
//! Invariant: a separate WAL directory is filled first. A WAL without its data does not start; data
//! without its WAL would start as a new member.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use etcdha_formats::datadir::DATABASE;
use etcdha_formats::snapshot::restore::{
    Image, RestoreError, SEGMENT_NAME, bootstrap_segment, summarize,
};
use etcdha_host::files::{self, FileError};
use etcdha_host::staged_dir::{StagedDir, is_staging_name, leftovers};
use etcdha_steps::{EmptyDir, RestoreDataDir, TargetDir};
use serde::{Deserialize, Serialize};

use super::build::content_of;
use super::{LocalPaths, local_paths};
use crate::context::Context;
use crate::error::StepError;

/// Recorded before a separate WAL directory is filled. If the run is killed before it has filled
/// the data directory, the next run uses this to remove the WAL.
#[derive(Debug, Serialize, Deserialize)]
struct Note {
    wal_dir: PathBuf,
    segment: Vec<u8>,
}

/// Removes the leftovers of killed runs.
pub(super) fn sweep(paths: &LocalPaths) -> Result<(), StepError> {
    for leftover in leftovers(&paths.data) {
        // If the data is in place, the WAL belongs to it.
        let is_done = leftover.is_committed()? || paths.data.join("member").exists();
        if let Ok(note) = serde_json::from_slice::<Note>(&leftover.note)
            && !is_done
        {
            remove_segment(&note.wal_dir, &note.segment)?;
        }
        leftover.remove()?;
    }
    for leftover in paths.wal.iter().flat_map(|wal| leftovers(wal)) {
        leftover.remove()?;
    }
    Ok(())
}

/// True if the separate WAL directory holds only what a killed restore to `data` put there. The
/// next run removes that before it starts.
///
/// # Errors
/// A file can't be read.
pub(crate) fn is_unfinished_log(data: &Path, wal: &Path) -> Result<bool, FileError> {
    if data.join("member").exists() {
        return Ok(false);
    }
    let wal = std::path::absolute(wal).unwrap_or_else(|_| wal.to_owned());
    for leftover in leftovers(data) {
        if let Ok(note) = serde_json::from_slice::<Note>(&leftover.note)
            && note.wal_dir == wal
            && is_untouched(&wal, &note.segment)?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the directory entries that block a restore.
fn occupants(path: &Path) -> Result<Vec<String>, FileError> {
    let mut names = files::list(path)?;
    names.retain(|name| name != "lost+found" && !is_staging_name(name));
    Ok(names)
}

pub(super) fn ensure_empty(params: &RestoreDataDir, paths: &LocalPaths) -> Result<(), StepError> {
    let wal = params.wal_dir.iter().zip(&paths.wal);
    for (target_dir, local) in [(&params.data_dir, &paths.data)].into_iter().chain(wal) {
        let names = occupants(local)?;
        if !names.is_empty() {
            return Err(StepError::PreconditionFailed {
                what: target_dir.path.display().to_string(),
                expected: "an empty directory".into(),
                found: names.join(" "),
            });
        }
    }
    Ok(())
}

/// Gives existing directories the owner and the mode that etcd needs.
pub(super) fn set_owner_and_mode(
    params: &RestoreDataDir,
    paths: &LocalPaths,
) -> Result<(), StepError> {
    let wal = params.wal_dir.iter().zip(&paths.wal);
    for (target_dir, local) in [(&params.data_dir, &paths.data)].into_iter().chain(wal) {
        let Some(before) = target_dir.before else {
            continue;
        };
        if let Some(owner) = params.owner
            && (before.uid, before.gid) != (owner.uid, owner.gid)
        {
            files::chown(local, Some(owner.uid), Some(owner.gid))?;
        }
        if before.mode != 0o700 {
            files::change_mode(local, 0o700)?;
        }
    }
    Ok(())
}

/// Moves everything into place.
pub(super) fn commit(
    data: &mut StagedDir,
    wal: Option<&StagedDir>,
    paths: &LocalPaths,
    segment: &[u8],
) -> Result<(), StepError> {
    let (Some(wal), Some(wal_dir)) = (wal, &paths.wal) else {
        return Ok(data.commit()?);
    };
    let note = Note {
        wal_dir: std::path::absolute(wal_dir).unwrap_or_else(|_| wal_dir.clone()),
        segment: segment.to_vec(),
    };
    let note = serde_json::to_vec(&note).unwrap_or_default();
    data.note(&note)?;
    wal.commit()?;
    data.commit().map_err(|error| {
        // The first error is the one reported; the next run sweeps what is left.
        let _ = remove_segment(wal_dir, segment);
        error.into()
    })
}

/// Returns the WAL directory of a restored member.
fn wal_path(paths: &LocalPaths) -> PathBuf {
    match &paths.wal {
        Some(wal) => wal.clone(),
        None => paths.data.join("member/wal"),
    }
}

/// True if the directory's only segment is the one that was written, with nothing appended.
fn is_untouched(wal: &Path, segment: &[u8]) -> Result<bool, FileError> {
    if occupants(wal)? != [SEGMENT_NAME] {
        return Ok(false);
    }
    let path = wal.join(SEGMENT_NAME);
    let failed = |source| FileError {
        action: "read",
        path: path.clone(),
        source,
    };
    let mut found = Vec::new();
    // An appended record would begin with an 8-byte length.
    let limit = segment.len() as u64 + 8;
    let file = File::open(&path).map_err(failed)?;
    file.take(limit).read_to_end(&mut found).map_err(failed)?;
    let (used, rest) = found.split_at(segment.len().min(found.len()));
    Ok(used == segment && rest.iter().all(|byte| *byte == 0))
}

/// Removes the segment from a separate WAL directory if nothing was appended to it, and then the
/// directory if it is empty.
fn remove_segment(wal: &Path, segment: &[u8]) -> Result<(), FileError> {
    if !is_untouched(wal, segment)? {
        return Ok(());
    }
    files::remove(wal.join(SEGMENT_NAME))?;
    files::remove_empty_dir(wal)
}

/// True if this same restore has already been done and no etcd has used the directory since.
///
/// # Errors
/// A file can't be read.
pub(crate) fn is_restored(
    context: &Context,
    on: &str,
    params: &RestoreDataDir,
) -> Result<bool, StepError> {
    let Some(db) = restored_files(context, on, params)? else {
        return Ok(false);
    };
    let opened = File::open(&db).map_err(|source| FileError {
        action: "open",
        path: db,
        source,
    })?;
    // A damaged database is not ours.
    let image = Image::open(opened).map_err(RestoreError::from);
    let found = image.and_then(|image| summarize(&image, &|_| true));
    Ok(match found {
        Ok(found) => found.content == content_of(params, &local_paths(context, on, params)?)?,
        Err(_) => false,
    })
}

/// Removes the leftovers of killed restores to this directory.
///
/// # Errors
/// A file can't be removed.
pub(crate) fn clean_up(
    context: &Context,
    on: &str,
    params: &RestoreDataDir,
) -> Result<(), StepError> {
    sweep(&local_paths(context, on, params)?)
}

/// Returns the database's path if the directory holds this restore and no etcd has used it since.
fn restored_files(
    context: &Context,
    on: &str,
    params: &RestoreDataDir,
) -> Result<Option<PathBuf>, StepError> {
    let paths = local_paths(context, on, params)?;
    let founding = params.founding()?;
    let Some(member) = founding.member(&params.member) else {
        return Ok(None);
    };
    let db = paths.data.join(DATABASE);
    let is_ours = occupants(&paths.data)? == ["member"]
        && db.is_file()
        && is_untouched(&wal_path(&paths), &bootstrap_segment(&founding, member))?;
    Ok(is_ours.then_some(db))
}

/// Removes what was restored, unless an etcd has been started on it.
pub(crate) fn undo(context: &Context, on: &str, params: &RestoreDataDir) -> Result<(), StepError> {
    let paths = local_paths(context, on, params)?;
    sweep(&paths)?;
    if restored_files(context, on, params)?.is_none() {
        return if occupants(&paths.data)?.is_empty() {
            restore_dirs(params, &paths)
        } else {
            Err(StepError::PreconditionFailed {
                what: format!("{} on {on}", params.data_dir.path.display()),
                expected: "the data as restored".into(),
                found: "data that etcd has worked on since".into(),
            })
        };
    }
    // Remove the WAL last: data without its WAL would start as a new member.
    if let Some(wal) = &paths.wal {
        files::remove_tree(paths.data.join("member"))?;
        files::remove(wal.join(SEGMENT_NAME))?;
    } else {
        files::remove_tree(paths.data.join("member"))?;
    }
    restore_dirs(params, &paths)
}

/// Restores the directories' previous state.
fn restore_dirs(params: &RestoreDataDir, paths: &LocalPaths) -> Result<(), StepError> {
    let put = |target_dir: &TargetDir, local: &Path| match target_dir.before {
        None => files::remove_empty_dir(local),
        Some(EmptyDir { mode, uid, gid }) if local.is_dir() => {
            if params.owner.is_some() {
                files::chown(local, Some(uid), Some(gid))?;
            }
            files::change_mode(local, mode)
        }
        Some(_) => Ok(()),
    };
    if let (Some(target_dir), Some(local)) = (&params.wal_dir, &paths.wal) {
        put(target_dir, local)?;
    }
    Ok(put(&params.data_dir, &paths.data)?)
}
