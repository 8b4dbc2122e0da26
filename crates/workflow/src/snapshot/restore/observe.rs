//! Collects the facts for `snapshot restore`: the whole file, the directories and the accounts.
//! Read-only.

use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use etcdha_engine::Context;
use etcdha_formats::datadir::bolt::{Image, Trailer};
use etcdha_formats::snapshot::digest_while;
use etcdha_formats::snapshot::restore::{RestoreError, summarize};
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::staged_dir::is_staging_name;
use etcdha_host::stat::{self, FileKind, FileStat};
use etcdha_host::{Host, HostPath};
use etcdha_inventory::restoring::{Digest, MemberTarget, ObservedDir, ObservedSnapshot, Occupancy};
use etcdha_model::hex;
use etcdha_model::host::DataDirState;
use etcdha_planner::commands::restore::member::RequestedOwner;
use etcdha_steps::{EmptyDir, OwnerIds};

use super::RestoreRequest;

/// Collects all facts that `snapshot restore` needs. `watch` receives the bytes read and the total,
/// and cancels by returning false.
///
/// # Errors
/// A file can't be read, or the read was cancelled.
pub fn observe(
    request: &RestoreRequest,
    watch: &(dyn Fn(u64, u64) -> bool + Sync),
) -> Result<MemberTarget, ObserveError> {
    let mut data_dir = observe_dir(&request.node, &request.data_dir)?;
    let wal_dir = request.wal_dir.as_deref();
    let mut wal_dir = wal_dir
        .map(|path| observe_dir(&request.node, path))
        .transpose()?;
    if let Some(wal) = &mut wal_dir
        && wal.occupancy != Occupancy::Empty
        && is_unfinished(&request.node, &data_dir, wal)?
    {
        wal.occupancy = Occupancy::Empty;
    }
    let owner = owner(&request.node, &request.owner, &data_dir)?;
    let snapshot = snapshot(&request.snapshot, request.opened.as_ref(), watch)?;
    reserve_space(&mut data_dir, &request.node.host, &snapshot);
    Ok(MemberTarget {
        snapshot,
        data_dir,
        wal_dir,
        owner,
        writer: writer_on(&request.node.host),
    })
}

/// Reserves space for the copy of the snapshot that a remote host receives first, on the same file
/// system.
pub(crate) fn reserve_space(
    directory: &mut ObservedDir,
    host: &Host,
    snapshot: &Result<ObservedSnapshot, String>,
) {
    if let Ok(snapshot) = snapshot
        && host.remote().is_some()
    {
        let copy = snapshot.summary.image_bytes;
        directory.free_bytes = directory.free_bytes.saturating_sub(copy);
    }
}

/// Returns the user who writes files on a host. Over ssh that is root, whoever the operator is.
pub(crate) fn writer_on(host: &Host) -> OwnerIds {
    if host.remote().is_some() {
        return OwnerIds { uid: 0, gid: 0 };
    }
    OwnerIds {
        uid: rustix::process::geteuid().as_raw(),
        gid: rustix::process::getegid().as_raw(),
    }
}

/// Whether a killed run filled the WAL directory but not the data directory. Such a log may be
/// replaced.
fn is_unfinished(
    node: &Node,
    data_dir: &ObservedDir,
    wal_dir: &ObservedDir,
) -> Result<bool, FileError> {
    let [data_dir, wal_dir] = [data_dir, wal_dir].map(|dir| node.path(&dir.path));
    Context::is_unfinished_log(&data_dir, &wal_dir)
}

/// Why observing failed.
#[derive(Debug, thiserror::Error)]
pub enum ObserveError {
    /// A file can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// It was cancelled.
    #[error("interrupted")]
    Interrupted,
}

/// Reads the whole file: some threads check its pages and entries while another computes the
/// digest. `opened` is the decoded file, if that is not the one at `path`.
///
/// # Errors
/// The file can't be read, or the read was cancelled.
pub(crate) fn snapshot(
    path: &Path,
    opened: Option<&Arc<File>>,
    watch: &(dyn Fn(u64, u64) -> bool + Sync),
) -> Result<Result<ObservedSnapshot, String>, ObserveError> {
    let failed = |source| FileError {
        action: "read",
        path: path.to_owned(),
        source,
    };
    let file = match opened {
        Some(file) => file.clone(),
        None => Arc::new(files::open_regular(path)?),
    };
    let image = match Image::open(&*file) {
        Ok(image) => image,
        Err(error) => return classify_error(error.into()),
    };
    let bytes = image.digested_bytes();
    let cancelled = AtomicBool::new(false);
    let (summarized, hashed) = thread::scope(|scope| {
        let hashing =
            scope.spawn(|| digest_while(&*file, bytes, || !cancelled.load(Ordering::Relaxed)));
        let summarized = summarize(&image, &|done| watch(done, image.image_bytes()));
        if matches!(summarized, Err(RestoreError::Interrupted)) {
            cancelled.store(true, Ordering::Relaxed);
        }
        let hashed = hashing.join();
        (
            summarized,
            hashed.unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        )
    });
    let hashed = hashed.map_err(failed)?;
    let sha256 = hex(&hashed);
    let digest = match image.trailer() {
        Trailer::Digest(stated) if stated == hashed => Digest::Valid,
        Trailer::Digest(stated) => Digest::Mismatch {
            stated: hex(&stated),
        },
        Trailer::Absent => Digest::Missing,
        Trailer::Unknown { bytes } => Digest::Unknown { bytes },
    };
    match summarized {
        Ok(survey) => Ok(Ok(ObservedSnapshot {
            summary: survey,
            digest,
            sha256,
        })),
        Err(error) => classify_error(error),
    }
}

fn classify_error<T>(error: RestoreError) -> Result<Result<T, String>, ObserveError> {
    match error {
        RestoreError::Interrupted => Err(ObserveError::Interrupted),
        error => Ok(Err(error.to_string())),
    }
}

/// Observes a target directory.
///
/// # Errors
/// It can't be read.
pub(crate) fn observe_dir(node: &Node, host_path: &Path) -> Result<ObservedDir, FileError> {
    let path = node.follow(host_path)?;
    let place = node.path(&path);
    let found = stat::at(&place)?;
    if found.is_some_and(|it| it.kind != FileKind::Dir) {
        return Err(place.error("inspect", ErrorKind::NotADirectory.into()));
    }
    let mut names = files::list(&place)?;
    names.retain(|name| name != "lost+found" && !is_staging_name(name));
    let occupancy = match (names.is_empty(), node.data_dir(&path)?) {
        (true, _) => Occupancy::Empty,
        (false, DataDirState::Member { member_id, .. }) => Occupancy::Member(member_id),
        (false, _) => Occupancy::Others(names),
    };
    Ok(ObservedDir {
        free_bytes: node.free_bytes(&path)?,
        device: device(&place)?,
        occupancy,
        found: found.map(|FileStat { mode, uid, gid, .. }| EmptyDir { mode, uid, gid }),
        path,
    })
}

/// The file system of a path or of its nearest existing parent.
fn device(path: &HostPath) -> Result<u64, FileError> {
    Ok(stat::require(nearest_existing(path)?)?.device)
}

fn nearest_existing(path: &HostPath) -> Result<HostPath, FileError> {
    for candidate in path.ancestors() {
        if stat::exists(&candidate)? {
            return Ok(candidate);
        }
    }
    Ok(Path::new(".").into())
}

/// Resolves the owner of the restored files. The inner error names an unknown user or group.
///
/// # Errors
/// The accounts or the directory can't be read.
pub(crate) fn owner(
    node: &Node,
    options: &RequestedOwner,
    data_dir: &ObservedDir,
) -> Result<Result<OwnerIds, String>, FileError> {
    let RequestedOwner::Named { user, group } = options else {
        let ids = match data_dir.found {
            Some(EmptyDir { uid, gid, .. }) => OwnerIds { uid, gid },
            None => owner_of(&nearest_existing(&node.path(&data_dir.path))?)?,
        };
        return Ok(Ok(ids));
    };
    let Some(account) = node.account(user)? else {
        return Ok(Err(format!("user {user}")));
    };
    let gid = match group {
        None => account.gid,
        Some(group) => match node.group(group)? {
            Some(gid) => gid,
            None => return Ok(Err(format!("group {group}"))),
        },
    };
    Ok(Ok(OwnerIds {
        uid: account.uid,
        gid,
    }))
}

fn owner_of(path: &HostPath) -> Result<OwnerIds, FileError> {
    let facts = stat::require(path)?;
    Ok(OwnerIds {
        uid: facts.uid,
        gid: facts.gid,
    })
}
