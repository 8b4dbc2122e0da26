//! Saves etcd's history for `restore --only`, before a compaction drops it.
//!
//! Each snapshot has a directory of its own below the state directory, and is encrypted like the
//! declared backups. It stays for a week, so that a later run finds a deletion which etcd has forgotten.

use std::path::{Path, PathBuf};

use etcdha_backup::source::Source;
use etcdha_clients::etcd::ClusterAccess;
use etcdha_formats::snapshot::SnapshotRecord;
use etcdha_host::files;
use etcdha_model::SnapshotLocation;
use etcdha_workflow::Cluster;
use jiff::Timestamp;

use super::pack_args::declared_packing;
use super::save::{request_for, save_unreported};
use super::source::{OpenError, SourceArgs, open_at};
use crate::cli::error::CliError;
use crate::cli::output::{Output, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;

const KEPT_MILLISECONDS: i64 = 7 * 24 * 3600 * 1000;

/// Saves a snapshot. Returns it, and then the earlier ones of the same cluster from the newest on.
pub(in crate::cli) fn save(
    spec: Option<&Cluster>,
    access: &ClusterAccess,
    args: &SourceArgs,
    session: &Session,
    output: &Output,
) -> Result<Vec<SnapshotLocation>, CliError> {
    let mut encoding = declared_packing(spec.and_then(|it| it.backup.as_ref()))?;
    encoding.compression = None;
    if let Some(spec) = spec {
        session.run.ensure_current_recipients(spec)?;
    }
    let all = std::path::absolute(session.run.state().join("snapshots/history"))?;
    let now = Timestamp::now();
    let directory = all.join(format!("{}/", now.as_millisecond()));
    files::ensure_dir(directory.as_path(), 0o700)?;
    let request = request_for(spec, directory.into(), encoding, session)?;
    let saved = block_on(Box::pin(save_unreported(&request, access, output)))??;
    output.note(sanitize(&format!(
        "etcd's history is saved in {}.",
        saved.location
    )));
    let mut earlier = Vec::new();
    for name in files::list(all.as_path())? {
        let Ok(begun) = name.parse() else {
            continue;
        };
        if now.as_millisecond().saturating_sub(begun) > KEPT_MILLISECONDS {
            files::remove_tree(all.join(name))?;
        } else if begun != now.as_millisecond() {
            earlier.extend(keep_or_remove(
                &all.join(name),
                &saved.record,
                args,
                session,
            )?);
        }
    }
    earlier.sort_by_key(|(revision, _)| -revision);
    let earlier = earlier.into_iter().map(|(_, location)| location);
    Ok([saved.location].into_iter().chain(earlier).collect())
}

/// Returns the revision and the place of a directory's snapshot, if that has history which `new` lacks.
fn keep_or_remove(
    directory: &Path,
    new: &SnapshotRecord,
    args: &SourceArgs,
    session: &Session,
) -> Result<Option<(i64, SnapshotLocation)>, CliError> {
    let location = PathBuf::from(directory).into();
    let listing = args.for_location(&location).find(session)?.list(false)?;
    // Another run may be about to write it.
    let Some(stored) = listing.snapshots.into_iter().next() else {
        return Ok(None);
    };
    let own = stored
        .record
        .as_ref()
        .filter(|it| it.cluster.id == new.cluster.id);
    let is_covered = own.is_some_and(|old| {
        old.hash_kv.compact_revision == new.hash_kv.compact_revision && old.revision <= new.revision
    });
    if is_covered {
        files::remove_tree(directory)?;
        return Ok(None);
    }
    Ok(own.map(|record| (record.revision, stored.location.clone())))
}

/// Opens one of them, with the operator's key.
pub(in crate::cli) fn open(
    location: &SnapshotLocation,
    args: &SourceArgs,
    session: &Session,
    output: &Output,
) -> Result<Source, CliError> {
    let request = args.for_location(location).find(session)?.request;
    open_at(&request, output).map_err(OpenError::into_cli_error)
}
