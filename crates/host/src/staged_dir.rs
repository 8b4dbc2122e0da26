//! Creates a directory atomically: it is built under a temporary name on the same file system,
//! synced, and renamed into place.
//!
//! If the target does not exist, it is built beside the target and renamed. If the target is a
//! directory (a mount point, one with `lost+found`, or just an empty one), it is built inside and
//! its single entry is renamed, so that the target directory itself stays.
//!
//! Invariants: a directory under construction is recognized by its name and by a marker file, which
//! its run holds locked; only such directories are ever swept. Nothing is renamed over anything
//! that has contents.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use super::files::{self, FileError};
use super::path::HostPath;
use super::remote::Request;

/// Part of the name of a directory under construction.
const PART: &str = ".part-";

/// Name prefix of a directory that is built inside its target.
const INSIDE_PREFIX: &str = ".etcdha";

/// The file that marks a directory as ours.
const MARKER: &str = "etcdha-restore";

/// The subdirectory in which the contents are built.
const CONTENTS: &str = "contents";

/// Longest time between creating the directory and locking its marker.
const LOCK_DELAY: Duration = Duration::from_millis(200);

/// A directory under construction. Dropping it removes it, however the run ended.
#[derive(Debug)]
pub struct StagedDir {
    target: PathBuf,
    outer: PathBuf,
    marker: File,
}

/// A staging directory that a dead run has left.
#[derive(Debug)]
pub struct Leftover {
    /// The directory.
    pub path: PathBuf,
    /// The note that the run wrote into the marker file.
    pub note: Vec<u8>,
    _marker: File,
}

impl StagedDir {
    /// Starts building the contents of `target`, which must be missing or a directory.
    ///
    /// # Errors
    /// The staging directory can't be created.
    pub fn begin(target: &Path) -> Result<Self, FileError> {
        let (parent, prefix) = staging_location(target);
        // A missing target may lack its parents, too.
        files::ensure_dir(&parent, 0o755)?;
        Self::begin_in(&parent, &prefix, target.to_owned())
    }

    /// As [`StagedDir::begin`], in an existing directory and with a given name prefix.
    pub(super) fn begin_in(
        parent: &Path,
        prefix: &str,
        target: PathBuf,
    ) -> Result<Self, FileError> {
        let fail = |path: &Path| {
            let path = path.to_owned();
            |source| FileError {
                action: "create directory",
                path,
                source,
            }
        };
        let staged = tempfile::Builder::new()
            .prefix(&format!("{prefix}{PART}"))
            .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700))
            .tempdir_in(parent)
            .map_err(fail(parent))?;
        // From here on it is kept or removed by this type.
        let marker_path = staged.path().join(MARKER);
        let marker = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&marker_path)
            .map_err(fail(&marker_path))?;
        marker.lock().map_err(fail(&marker_path))?;
        let contents = staged.path().join(CONTENTS);
        make_dir(&contents)?;
        Ok(Self {
            target,
            outer: staged.keep(),
            marker,
        })
    }

    /// Where to build: an empty directory with mode 0700.
    pub fn contents(&self) -> PathBuf {
        self.outer.join(CONTENTS)
    }

    /// The directory that holds the contents and the marker.
    pub(super) fn outer(&self) -> &Path {
        &self.outer
    }

    /// Records what this run is about to do, for the next run in case this one is killed.
    ///
    /// # Errors
    /// The note can't be written.
    pub fn note(&mut self, note: &[u8]) -> Result<(), FileError> {
        let written = self
            .marker
            .write_all(note)
            .and_then(|()| self.marker.sync_all())
            .and_then(|()| File::open(&self.outer)?.sync_all());
        written.map_err(|source| FileError {
            action: "write",
            path: self.outer.join(MARKER),
            source,
        })
    }

    /// Moves the contents into place. They must already be durable; the new name is durable when
    /// this returns.
    ///
    /// # Errors
    /// The destination has been created concurrently, or the rename fails.
    pub fn commit(&self) -> Result<(), FileError> {
        let contents = self.contents();
        if !self.target.is_dir() {
            rename_new(&contents, &self.target)?;
            return files::sync_dir(parent_of(&self.target));
        }
        for name in files::list(&contents)? {
            rename_new(contents.join(&name), self.target.join(&name))?;
        }
        files::sync_dir(&self.target)
    }
}

impl Drop for StagedDir {
    fn drop(&mut self) {
        // Best effort: the next run sweeps.
        let _ = remove(&self.outer);
    }
}

/// Returns the staging directories for `target` that dead runs have left. Active runs hold their
/// marker locked.
pub fn leftovers(target: &Path) -> Vec<Leftover> {
    // Look beside the target even if it exists: a run may have died right after the rename that
    // created it.
    let (parent, prefix) = beside(target);
    let mut found = leftovers_in(&parent, &prefix);
    if target.is_dir() {
        found.extend(leftovers_in(target, INSIDE_PREFIX));
    }
    found
}

/// Returns the staging directories with this prefix that this user's dead runs have left in
/// `parent`.
pub(super) fn leftovers_in(parent: &Path, prefix: &str) -> Vec<Leftover> {
    let prefix = format!("{prefix}{PART}");
    let names = files::list(parent).unwrap_or_default();
    let staged = names.iter().filter(|name| name.starts_with(&prefix));
    staged
        .filter_map(|name| leftover(parent.join(name)))
        .collect()
}

fn leftover(path: PathBuf) -> Option<Leftover> {
    let marker_path = path.join(MARKER);
    let metadata = fs::symlink_metadata(&path).ok()?;
    // In a world-writable directory, another user's entry can't be trusted.
    if metadata.uid() != rustix::process::geteuid().as_raw() {
        return None;
    }
    let is_held = |marker: File| matches!(marker.try_lock(), Err(TryLockError::WouldBlock));
    if File::open(&marker_path).is_ok_and(is_held) {
        return None;
    }
    // An active run has locked its marker after this delay. So an unlocked one is dead, however
    // recently its run was killed.
    let age = metadata
        .modified()
        .ok()
        .and_then(|made| made.elapsed().ok());
    if age.is_none_or(|age| age < LOCK_DELAY) {
        thread::sleep(LOCK_DELAY);
    }
    let Ok(marker) = File::open(&marker_path) else {
        // Killed right after creating the directory. Remove it only if it is empty.
        let _ = fs::remove_dir(&path);
        return None;
    };
    marker.try_lock().ok()?;
    let note = fs::read(&marker_path).ok()?;
    Some(Leftover {
        path,
        note,
        _marker: marker,
    })
}

impl Leftover {
    /// True if its contents have already been moved into place.
    ///
    /// # Errors
    /// The directory can't be listed.
    pub fn is_committed(&self) -> Result<bool, FileError> {
        Ok(files::list(self.path.join(CONTENTS))?.is_empty())
    }

    /// Removes the directory.
    ///
    /// # Errors
    /// A file can't be removed.
    pub fn remove(self) -> Result<(), FileError> {
        remove(&self.path).map_err(|source| FileError {
            action: "remove",
            path: self.path.clone(),
            source,
        })
    }
}

/// True for the name of a directory under construction inside its target.
pub fn is_staging_name(name: &str) -> bool {
    name.strip_prefix(INSIDE_PREFIX)
        .is_some_and(|rest| rest.starts_with(PART))
}

/// Removes the marker last: without it the rest would not be recognized as a leftover.
fn remove(outer: &Path) -> io::Result<()> {
    let ignore_missing = |result: io::Result<()>| match result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    };
    ignore_missing(fs::remove_dir_all(outer.join(CONTENTS)))?;
    ignore_missing(fs::remove_file(outer.join(MARKER)))?;
    ignore_missing(fs::remove_dir(outer))?;
    match outer.parent() {
        Some(parent) => File::open(parent)?.sync_all(),
        None => Ok(()),
    }
}

/// Returns the parent and the name prefix of the staging directory for `target`.
fn staging_location(target: &Path) -> (PathBuf, String) {
    if target.is_dir() {
        (target.to_owned(), INSIDE_PREFIX.to_owned())
    } else {
        beside(target)
    }
}

fn beside(target: &Path) -> (PathBuf, String) {
    let name = target.file_name().unwrap_or_default().to_string_lossy();
    (parent_of(target), name.into_owned())
}

fn parent_of(path: &Path) -> PathBuf {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
        _ => PathBuf::from("."),
    }
}

/// Renames without replacing anything. Not durable until both directories are synced.
///
/// # Errors
/// The destination exists, or the rename fails.
pub fn rename_new(from: impl Into<HostPath>, to: impl Into<HostPath>) -> Result<(), FileError> {
    from.into()
        .dispatch_with(&to.into(), Request::RenameNew, |from, to| {
            let renamed = match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
                // Network file systems (NFS, sshfs) don't support rename flags.
                Err(Errno::INVAL | Errno::NOSYS) => rename_absent(from, to),
                renamed => renamed.map_err(io::Error::from),
            };
            renamed.map_err(|source| FileError {
                action: "move the finished directory to",
                path: to.to_owned(),
                source,
            })
        })
}

/// Non-atomic fallback: something created between the check and the rename is replaced, but never a
/// non-empty directory.
fn rename_absent(from: &Path, to: &Path) -> io::Result<()> {
    match to.symlink_metadata() {
        Ok(_) => Err(io::ErrorKind::AlreadyExists.into()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => fs::rename(from, to),
        Err(error) => Err(error),
    }
}

/// Creates a directory with mode 0700, regardless of the umask.
///
/// # Errors
/// It exists, or can't be created.
pub fn make_dir(path: &Path) -> Result<(), FileError> {
    let made = DirBuilder::new().mode(0o700).create(path);
    made.map_err(|source| FileError {
        action: "create directory",
        path: path.to_owned(),
        source,
    })?;
    files::change_mode(path, 0o700)
}

/// Creates a new file with mode 0600.
///
/// # Errors
/// It exists, or can't be created.
pub fn create_file(path: &Path) -> Result<File, FileError> {
    let created = OpenOptions::new()
        .read(true)
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path);
    created.map_err(|source| FileError {
        action: "create",
        path: path.to_owned(),
        source,
    })
}

/// The statfs(2) type of FUSE file systems, such as sshfs.
const FUSE: rustix::fs::FsWord = 0x6573_5546;

/// True if both paths are on the same mount. One file system may have several mounts, and the
/// kernel does not rename across them (rename(2)).
///
/// Always false on sshfs, which hides the other host's mounts.
///
/// # Errors
/// A path's metadata can't be read.
pub fn is_same_mount(
    one: impl Into<HostPath>,
    other: impl Into<HostPath>,
) -> Result<bool, FileError> {
    one.into()
        .dispatch_with(&other.into(), Request::IsSameMount, |one, other| {
            let statx = |path: &Path| {
                let flags = rustix::fs::AtFlags::empty();
                let wanted = rustix::fs::StatxFlags::BASIC_STATS | rustix::fs::StatxFlags::MNT_ID;
                let found = rustix::fs::statx(CWD, path, flags, wanted);
                found.map_err(|source| FileError {
                    action: "inspect",
                    path: path.to_owned(),
                    source: source.into(),
                })
            };
            let system = rustix::fs::statfs(one)
                .map_err(|error| files::failed("inspect", one)(error.into()))?;
            if system.f_type == FUSE {
                return Ok(false);
            }
            let (one, other) = (statx(one)?, statx(other)?);
            let device = |found: &rustix::fs::Statx| (found.stx_dev_major, found.stx_dev_minor);
            // Kernels before 5.8 give 0 for both mounts.
            Ok(device(&one) == device(&other) && one.stx_mnt_id == other.stx_mnt_id)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build(target: &Path) -> StagedDir {
        let staged = StagedDir::begin(target).unwrap();
        make_dir(&staged.contents().join("member")).unwrap();
        File::create(staged.contents().join("member/db")).unwrap();
        staged
    }

    #[test]
    fn a_directory_is_moved_to_a_free_name_only() {
        let dir = tempfile::tempdir().unwrap();
        let names = ["from", "to", "other"].map(|name| dir.path().join(name));
        let [from, to, other] = &names;
        for rename in [rename_new, |from: &Path, to: &Path| {
            rename_absent(from, to).map_err(files::failed("move", to))
        }] {
            make_dir(from).unwrap();
            make_dir(other).unwrap();
            assert!(rename(from, other).is_err(), "an empty one stays, too");
            rename(from, to).unwrap();
            assert_eq!(files::list(dir.path()).unwrap(), ["other", "to"]);
            fs::remove_dir(to).unwrap();
            fs::remove_dir(other).unwrap();
        }
    }

    #[test]
    fn a_commit_is_atomic_and_leaves_no_staging_directory() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("lib/etcd");
        let staged = build(&target);
        assert!(!target.exists());
        staged.commit().unwrap();
        drop(staged);
        assert_eq!(files::list(&target).unwrap(), ["member"]);
        assert_eq!(files::list(target.parent().unwrap()).unwrap(), ["etcd"]);

        let mounted = dir.path().join("mounted");
        fs::create_dir_all(mounted.join("lost+found")).unwrap();
        let staged = build(&mounted);
        let inside = files::list(&mounted).unwrap();
        assert!(
            inside.iter().any(|name| is_staging_name(name)),
            "{inside:?}"
        );
        staged.commit().unwrap();
        drop(staged);
        assert_eq!(files::list(&mounted).unwrap(), ["lost+found", "member"]);
    }

    #[test]
    fn nothing_is_renamed_over_a_concurrently_created_target() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("etcd");
        let staged = build(&target);
        fs::create_dir_all(target.join("member")).unwrap();
        assert!(staged.commit().is_err());
        drop(staged);
        assert_eq!(files::list(dir.path()).unwrap(), ["etcd"]);
        assert!(files::list(target.join("member")).unwrap().is_empty());
    }

    #[test]
    fn a_run_killed_right_after_the_rename_leaves_a_leftover_beside_the_target() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("etcd");
        let staged = build(&target);
        staged.commit().unwrap();
        staged.marker.unlock().unwrap();
        std::mem::forget(staged);
        let mut found = leftovers(&target);
        assert_eq!(found.len(), 1);
        let found = found.remove(0);
        assert!(found.is_committed().unwrap());
        found.remove().unwrap();
        assert_eq!(files::list(dir.path()).unwrap(), ["etcd"]);
        assert_eq!(files::list(&target).unwrap(), ["member"]);
    }

    #[test]
    fn only_directories_of_dead_runs_are_leftovers() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("etcd");
        let active = build(&target);
        let mut dead = build(&target);
        dead.note(b"about").unwrap();
        let path = dead.outer.clone();
        // Simulate a kill: the lock is released, nothing is cleaned up.
        dead.marker.unlock().unwrap();
        std::mem::forget(dead);
        fs::create_dir(dir.path().join("etcd.part-mine")).unwrap();
        File::create(dir.path().join("etcd.part-mine/x")).unwrap();
        // Killed a moment ago, before it had a marker.
        fs::create_dir(dir.path().join("etcd.part-new")).unwrap();
        let mut found = leftovers(&target);
        assert_eq!(found.len(), 1);
        let found = found.remove(0);
        assert_eq!((&found.path, found.note.as_slice()), (&path, &b"about"[..]));
        found.remove().unwrap();
        drop(active);
        assert_eq!(files::list(dir.path()).unwrap(), ["etcd.part-mine"]);
    }
}
