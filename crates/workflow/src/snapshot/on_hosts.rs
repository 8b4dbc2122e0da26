//! Moves a snapshot from this machine into the directory in which a host keeps its backups.
//!
//! Invariant: the record arrives last, and the files here are removed only after that.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::saved_files::FILES_SUFFIX;
use etcdha_formats::snapshot::{SnapshotRecord, record_path};
use etcdha_host::files::{self, FileError};
use etcdha_host::{HostPath, bulk, program, space, stat};

use crate::Cluster;
use crate::hosts::identity;

/// etcd may be on the same disk. Besides room for a defragmentation, its log needs this much.
const LOG_BYTES: u64 = 512 << 20;

/// Moves a snapshot with its files to the first host of `backup:` that can take it. Returns its new
/// place as `NODE:/PATH`, or else why each host could not.
pub fn move_to_host(
    spec: &Cluster,
    snapshot: &Path,
    record: &SnapshotRecord,
    directory: &Path,
) -> Result<String, Vec<String>> {
    let mut archive = snapshot.as_os_str().to_owned();
    archive.push(FILES_SUFFIX);
    let archive = record.files.as_ref().map(|_| PathBuf::from(archive));
    let parts = [
        Some(snapshot.to_owned()),
        archive,
        Some(record_path(snapshot)),
    ];
    let parts = Vec::from_iter(parts.into_iter().flatten());
    let needed = record.stored_bytes() + 2 * record.size_bytes + LOG_BYTES;
    let mut failures = Vec::new();
    for member in spec.backup_hosts() {
        let copied = identity::ensure(spec, [member])
            .map_err(|refusal| refusal.what)
            .and_then(|()| {
                let copied = copy(&parts, &spec.node(member).path(directory), needed);
                copied.map_err(|error| format!("{error}: {}", error.source))
            });
        if let Err(why) = copied {
            failures.push(why);
            continue;
        }
        // A copy that stays here does no harm.
        parts
            .iter()
            .rev()
            .for_each(|part| drop(files::remove(part)));
        let place = directory.join(snapshot.file_name().unwrap_or_default());
        return Ok(format!("{}:{}", member.name, place.display()));
    }
    Err(failures)
}

fn copy(parts: &[PathBuf], directory: &HostPath, needed: u64) -> Result<(), FileError> {
    files::ensure_dir(directory, 0o700)?;
    if space::free_bytes(directory)? < needed {
        return Err(directory.error("leave room for etcd in", ErrorKind::StorageFull.into()));
    }
    for part in parts {
        let target = directory.join(part.file_name().unwrap_or_default());
        if stat::exists(&target)? {
            return Err(target.error("create", ErrorKind::AlreadyExists.into()));
        }
        let digest = program::digest(part)?.unwrap_or_default();
        bulk::upload(
            files::open_regular(part)?,
            &target,
            (0o600, &digest),
            &mut |_| {},
        )?;
    }
    Ok(())
}
