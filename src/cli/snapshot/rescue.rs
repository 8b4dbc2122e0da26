//! Saves etcd's history for `restore --only`, before a compaction drops it.
//!
//! Each snapshot has a directory of its own below the state directory, and is encrypted like the
//! declared backups. It stays for a week, so that a later run finds a deletion which etcd has forgotten.

use std::path::PathBuf;

use etcdha_backup::save::Saved;
use etcdha_backup::source::Source;
use etcdha_clients::etcd::{ClusterAccess, observe};
use etcdha_formats::snapshot::SnapshotRecord;
use etcdha_host::files;
use etcdha_model::SnapshotLocation;
use etcdha_workflow::Cluster;
use jiff::Timestamp;

use super::pack_args::declared_packing;
use super::save::{request_for, save_unreported};
use super::source::{OpenError, SourceArgs, open_at};
use crate::cli::error::CliError;
use crate::cli::etcd::cluster_error;
use crate::cli::output::{Output, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;

const KEPT_MILLISECONDS: i64 = 7 * 24 * 3600 * 1000;

/// The snapshots of a cluster's history.
#[derive(Default)]
pub(in crate::cli) struct Histories {
    /// The one that this run has saved.
    pub(in crate::cli) present: Option<SnapshotLocation>,
    /// Those of earlier runs that have more, from the newest on.
    pub(in crate::cli) earlier: Vec<SnapshotLocation>,
}

fn root(session: &Session) -> std::io::Result<PathBuf> {
    std::path::absolute(session.run.state().join("snapshots/history"))
}

pub(in crate::cli) fn save(
    spec: Option<&Cluster>,
    access: &ClusterAccess,
    session: &Session,
    output: &Output,
) -> Result<Saved, CliError> {
    let mut encoding = declared_packing(spec.and_then(|it| it.backup.as_ref()))?;
    encoding.compression = None;
    if let Some(spec) = spec {
        session.run.ensure_current_recipients(spec)?;
    }
    let directory = root(session)?.join(format!("{}/", Timestamp::now().as_millisecond()));
    files::ensure_dir(directory.as_path(), 0o700)?;
    let request = request_for(spec, directory.into(), encoding, session)?;
    let saved = block_on(Box::pin(save_unreported(&request, access, output)))??;
    output.note(sanitize(&format!(
        "etcd's history is saved in {}.",
        saved.location
    )));
    Ok(saved)
}

/// Returns the directory of each snapshot, with the millisecond at which it was begun.
fn directories(session: &Session) -> Result<Vec<(i64, PathBuf)>, CliError> {
    let root = root(session)?;
    let names = files::list(root.as_path())?.into_iter();
    Ok(Vec::from_iter(names.filter_map(|name| {
        Some((name.parse().ok()?, root.join(name)))
    })))
}

/// Removes the snapshots that are too old, except one that the operator has named.
pub(in crate::cli) fn remove_expired(args: &SourceArgs, session: &Session) -> Result<(), CliError> {
    let named = args.path().and_then(|path| path.canonicalize().ok());
    for (begun, directory) in directories(session)? {
        let is_named = |named: &PathBuf| {
            directory
                .canonicalize()
                .is_ok_and(|it| named.starts_with(it))
        };
        let age = Timestamp::now().as_millisecond().saturating_sub(begun);
        if age > KEPT_MILLISECONDS && !named.as_ref().is_some_and(is_named) {
            files::remove_tree(directory)?;
        }
    }
    Ok(())
}

/// Lists the cluster's snapshots. It removes those that `new` contains.
pub(in crate::cli) fn list(
    new: Option<Saved>,
    access: &ClusterAccess,
    args: &SourceArgs,
    session: &Session,
) -> Result<Histories, CliError> {
    let cluster = match &new {
        Some(new) => new.record.cluster.id.clone(),
        None => {
            let found = block_on(observe(access))?;
            found
                .map_err(|error| cluster_error(&error))?
                .cluster_id
                .to_string()
        }
    };
    let mut earlier = Vec::new();
    for (_, directory) in directories(session)? {
        let listing = args
            .for_location(&directory.clone().into())
            .find(session)?
            .list(false)?;
        for stored in listing.snapshots {
            let Some(record) = stored.record.filter(|it| it.cluster.id == cluster) else {
                continue;
            };
            match &new {
                Some(new)
                    if new
                        .location
                        .path()
                        .is_some_and(|it| it.starts_with(&directory)) => {}
                Some(new) if contains(&new.record, &record) => {
                    files::remove_tree(directory.as_path())?;
                }
                _ => earlier.push((record.revision, stored.location)),
            }
        }
    }
    earlier.sort_by_key(|(revision, _)| -revision);
    Ok(Histories {
        present: new.map(|it| it.location),
        earlier: earlier.into_iter().map(|(_, location)| location).collect(),
    })
}

fn contains(new: &SnapshotRecord, old: &SnapshotRecord) -> bool {
    old.hash_kv.compact_revision == new.hash_kv.compact_revision && old.revision <= new.revision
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
