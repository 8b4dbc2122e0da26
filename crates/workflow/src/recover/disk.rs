//! Copies every member's data to this machine and examines it there.
//!
//! The members keep running: without a quorum they apply nothing, and every copy is verified.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};

use etcdha_formats::datadir::wal::{Effect, Log, LogEnd, SEGMENT_BYTES, Salvage, used_bytes};
use etcdha_formats::datadir::{V2Keys, read_snap};
use etcdha_host::files::{self, FileError};
use etcdha_host::node::read_log_end;
use etcdha_host::scratch_dir::{ScratchDir, leftovers};
use etcdha_host::staged_dir::{create_file, make_dir};
use etcdha_host::{HostPath, parallel_map, space, stat};
use etcdha_inventory::recovering::{Database, Disk, Survivor, v2_keys_on};
use etcdha_model::NodeName;
use etcdha_planner::commands::recover::guards;
use jiff::Timestamp;

use super::database::{examine, mark_disputed};
use crate::{Cluster, Refusal};

/// Name prefix of the scratch directories.
const SCRATCH_PREFIX: &str = "etcdha-recover";

/// Bytes per read from a host.
const CHUNK: usize = 4 << 20;

/// How many times to copy a database that turns out damaged and changed during the copy.
const ATTEMPTS: usize = 3;

/// The copies of all disks, which are deleted on drop.
#[derive(Debug)]
pub struct DiskCopies {
    /// The disks, in the order of the cluster file.
    pub disks: Vec<Disk>,
    scratch: ScratchDir,
}

impl DiskCopies {
    /// A private directory that is deleted with the copies.
    pub fn scratch(&self) -> PathBuf {
        self.scratch.path()
    }

    /// Returns the keys of the v2 API that any of the disks shows.
    pub fn v2_keys(&self) -> Vec<String> {
        v2_keys_on(&self.disks)
    }
}

/// The directories of a survivor on its host.
struct DiskSource {
    node: NodeName,
    end: LogEnd,
    snap_dir: HostPath,
    log_dir: HostPath,
}

impl DiskSource {
    fn of(spec: &Cluster, survivor: &Survivor) -> Option<Self> {
        let node = spec.node(spec.member(&survivor.node)?);
        Some(Self {
            end: survivor.end,
            snap_dir: node.path(&survivor.snap_dir),
            log_dir: node.path(&survivor.log_dir),
            node: node.name,
        })
    }
}

/// Why the disks can't be examined.
#[derive(Debug, thiserror::Error)]
pub enum CollectError {
    /// A file can't be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// There is not enough free space, or a member is still writing.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

/// Copies and examines the survivors' data in a new directory below `scratch`.
///
/// # Errors
/// [`CollectError`]; nothing is left behind.
pub fn collect(
    spec: &Cluster,
    survivors: &[Survivor],
    scratch: &Path,
) -> Result<DiskCopies, CollectError> {
    let sources = Vec::from_iter(survivors.iter().filter_map(|it| DiskSource::of(spec, it)));
    let survivors = &sources[..];
    for leftover in leftovers(scratch, SCRATCH_PREFIX) {
        leftover.remove()?;
    }
    let directory = ScratchDir::begin(scratch, SCRATCH_PREFIX)?;
    check_space(survivors, scratch)?;
    let root = directory.path();
    let copies = parallel_map(survivors, |survivor| {
        copy_disk(survivor, &root.join(format!("disk-{}", survivor.node)))
    });
    let mut disks = copies.into_iter().collect::<Result<Vec<_>, _>>()?;
    let databases = disks.iter_mut().flat_map(|disk| &mut disk.databases);
    mark_disputed(&mut databases.collect::<Vec<_>>());
    // The disks were read at different moments, which proves nothing if writes went on.
    for survivor in survivors {
        let end = read_log_end(&survivor.log_dir)?.unwrap_or_default();
        guards::ensure_log_is_unchanged(&survivor.node, survivor.end, end)?;
    }
    Ok(DiskCopies {
        disks,
        scratch: directory,
    })
}

fn check_space(survivors: &[DiskSource], scratch: &Path) -> Result<(), CollectError> {
    let (mut total, mut largest) = (0, 0);
    for survivor in survivors {
        let mut size = 0;
        for (directory, suffix) in [(&survivor.snap_dir, "db"), (&survivor.log_dir, ".wal")] {
            for name in names(directory, suffix)? {
                size += stat::at(directory.join(name))?.map_or(0, |metadata| metadata.size);
            }
        }
        (total, largest) = (total + size, largest.max(size));
    }
    // The copies, the directory that etcd boots from, and the snapshot of a dry run.
    let needed = total + 2 * largest + SEGMENT_BYTES;
    let free = space::free_bytes(scratch)?;
    Ok(guards::ensure_scratch_space(scratch, free, needed)?)
}

fn names(directory: &HostPath, suffix: &str) -> Result<Vec<String>, FileError> {
    let mut names = files::list(directory)?;
    names.retain(|name| name.ends_with(suffix));
    Ok(names)
}

fn copy_disk(survivor: &DiskSource, to: &Path) -> Result<Disk, CollectError> {
    make_dir(to)?;
    let mut disk = Disk {
        node: survivor.node.clone(),
        log: Log::default(),
        segments: Vec::new(),
        log_modified: None,
        databases: Vec::new(),
        database_damage: Some("there is none".to_owned()),
        snap: None,
        v2_keys: Vec::new(),
    };
    copy_log(&survivor.log_dir, to, &mut disk)?;
    let from = &survivor.snap_dir;
    for name in names(from, "db")? {
        let examined = copy_database(survivor, &from.join(&name), &to.join(&name))?;
        if name == "db" {
            disk.database_damage = examined.as_ref().err().cloned();
        }
        disk.databases.extend(examined);
    }
    let mut v2_keys = V2Keys::default();
    for name in names(from, ".snap")? {
        let Ok(snap) = read_snap(&read(&from.join(name))?) else {
            continue;
        };
        if snap.index > v2_keys.snap_index()
            && let Ok(keys) = V2Keys::in_snap(&snap)
        {
            v2_keys = keys;
        }
        let voters = BTreeSet::from_iter(snap.voters);
        disk.snap = disk.snap.max(Some((snap.index, voters)));
    }
    apply_log(&disk, &mut v2_keys)?;
    disk.v2_keys = v2_keys.into_paths();
    Ok(disk)
}

/// Applies the disk's intact requests, including those after any damage.
fn apply_log(disk: &Disk, v2_keys: &mut V2Keys) -> Result<(), FileError> {
    let mut loaded = None;
    let mut segment = Vec::new();
    for fragment in &disk.log.fragments {
        for (index, entry) in (fragment.first..).zip(&fragment.entries) {
            if index <= v2_keys.snap_index() || !matches!(entry.effect, Effect::Request(_)) {
                continue;
            }
            if loaded != Some(entry.segment) {
                segment = files::read(&disk.segments[entry.segment])?;
                loaded = Some(entry.segment);
            }
            let payload = segment.get(entry.offset..entry.offset + entry.length);
            v2_keys.apply(index, payload.unwrap_or_default());
        }
    }
    Ok(())
}

fn copy_log(from: &HostPath, to: &Path, disk: &mut Disk) -> Result<(), FileError> {
    let (segments, repaired) = (names(from, ".wal")?, names(from, ".wal.broken")?);
    let mut fetch = |name: &str| -> Result<(Vec<u8>, usize), FileError> {
        let (contents, copy) = (read(&from.join(name))?, to.join(name));
        // A record may end in zeros.
        let used = (used_bytes(&contents) + CHUNK).min(contents.len());
        write(&mut create_file(&copy)?, &contents[..used], &copy)?;
        disk.segments.push(copy);
        Ok((contents, disk.segments.len() - 1))
    };
    let is_short = |contents: &[u8]| (contents.len() as u64) < SEGMENT_BYTES;
    let mut salvage = Salvage::default();
    for name in &segments {
        let (is_last, (contents, _)) = (segments.last() == Some(name), fetch(name)?);
        salvage.segment(&contents, is_last);
        if is_last && is_short(&contents) && !repaired.contains(&format!("{name}.broken")) {
            salvage.truncated(contents.len());
        }
    }
    let mut log = salvage.finish();
    // etcd cuts its log off at anything that looks like a torn write, and keeps the original.
    for name in &repaired {
        let (contents, number) = fetch(name)?;
        let mut salvage = Salvage::default();
        salvage.segment(&contents, true);
        let mut original = salvage.finish();
        if original.end.term >= log.end.term {
            log.is_end_known &= original.is_end_known;
            log.end = log.end.max(original.end);
            if let (None, Some(mut damage)) = (log.damage, original.damage) {
                damage.segment = number;
                log.damage = Some(damage);
            }
        }
        log.commit = log.commit.max(original.commit);
        let entries = original.fragments.iter_mut().flat_map(|it| &mut it.entries);
        entries.for_each(|entry| entry.segment = number);
        log.fragments.splice(0..0, original.fragments);
    }
    disk.log = log;
    if let Some(last) = segments.last() {
        disk.log_modified = modified(&from.join(last))?;
    }
    Ok(())
}

/// The inner error says why the database is unusable.
fn copy_database(
    survivor: &DiskSource,
    from: &HostPath,
    to: &Path,
) -> Result<Result<Database, String>, CollectError> {
    for _ in 0..ATTEMPTS {
        let before = modified(from)?;
        match copy(from, to) {
            Err(error) if error.is_media_error() && error.path != to => {
                return Ok(Err(error.source.to_string()));
            }
            copied => copied?,
        }
        let examined = examine(to).map(|database| Database {
            modified: before,
            ..database
        });
        if examined.is_ok() || modified(from)? == before {
            return Ok(examined);
        }
        files::remove(to)?;
    }
    Err(guards::database_keeps_changing(&survivor.node).into())
}

/// Copies a host's file to a new file on this machine.
pub(super) fn copy(from: &HostPath, to: &Path) -> Result<(), FileError> {
    let (mut file, mut offset) = (create_file(to)?, 0);
    loop {
        let chunk = files::read_part(from, offset, CHUNK)?;
        write(&mut file, &chunk, to)?;
        offset += chunk.len() as u64;
        if chunk.len() < CHUNK {
            return Ok(());
        }
    }
}

/// Reads a checksummed file from a host. Unreadable ranges are filled with bytes that count as
/// damage.
fn read(path: &HostPath) -> Result<Vec<u8>, FileError> {
    let size = stat::require(path)?.size;
    let mut contents = Vec::new();
    for offset in (0..size).step_by(CHUNK) {
        match files::read_part(path, offset, CHUNK) {
            Err(error) if error.is_media_error() => contents.resize(contents.len() + CHUNK, 0xff),
            chunk => contents.extend_from_slice(&chunk?),
        }
    }
    Ok(contents)
}

fn write(file: &mut impl Write, contents: &[u8], path: &Path) -> Result<(), FileError> {
    file.write_all(contents).map_err(|source| FileError {
        action: "write",
        path: path.to_owned(),
        source,
    })
}

fn modified(path: &HostPath) -> Result<Option<Timestamp>, FileError> {
    let time = stat::require(path)?.modified;
    Ok(time.and_then(|time| Timestamp::try_from(time).ok()))
}
