//! Files that a step writes over others: the old ones are kept on their node, and going back puts them
//! in place again with their mode and owner.
//!
//! Invariant: only what the step wrote is ever removed or replaced. What somebody has changed since
//! stays as it is.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use crate::node::{LocalNode, backup_name};
use crate::plan::step::{CreatedFile, KeptFile, Outcome, ReplacedFile, StepError};
use crate::plan::world::World;
use crate::sys::files;
use crate::sys::look::{self, About};

use super::expectation::sha256;

/// Mode of copies: some are of private keys.
const COPY_MODE: u32 = 0o600;

/// Copies the file that is about to be replaced; `None` where there is none. Call it before the new
/// one is written: once that is there, the old one is gone.
pub(in crate::plan) fn keep(
    world: &World,
    on: &str,
    path: &Path,
) -> Result<Option<KeptFile>, StepError> {
    let node = world.node(on)?;
    let local = node.local(path);
    let Some(old) = files::read_optional(&local)?.map(Zeroizing::new) else {
        return Ok(None);
    };
    let found = look::demand(&local)?;
    let backup = backup_path(world, node, path, &old);
    let copy = node.local(&backup);
    if let Some(parent) = copy.parent() {
        files::ensure_dir(parent, 0o700)?;
    }
    files::write_atomic(&copy, &old, COPY_MODE)?;
    Ok(Some(KeptFile {
        backup,
        mode: found.mode,
        uid: found.uid,
        gid: found.gid,
    }))
}

/// Keeps a text that only makes the next attempt quicker: a full disk must not stop the way back for it.
pub(super) fn remember(copy: &Path, text: &[u8]) -> Result<(), StepError> {
    let write = || {
        if let Some(parent) = copy.parent() {
            files::ensure_dir(parent, 0o700)?;
        }
        files::write_atomic(copy, text, COPY_MODE)
    };
    match write() {
        Err(error) if error.source.kind() == ErrorKind::StorageFull => Ok(()),
        written => Ok(written?),
    }
}

/// What a receipt says of a new file: created, or replaced where an old one was kept.
#[derive(Debug, Default)]
pub(in crate::plan) struct Written {
    /// Where there was none before.
    pub(in crate::plan) created: Vec<CreatedFile>,
    /// Where there was another before.
    pub(in crate::plan) replaced: Vec<ReplacedFile>,
}

impl Written {
    /// Notes that `contents` were written to `path`, where `before` had been.
    pub(in crate::plan) fn add(
        &mut self,
        on: &str,
        path: &Path,
        contents: &[u8],
        before: Option<KeptFile>,
    ) {
        let (on, path, sha256) = (on.to_owned(), path.to_owned(), sha256(contents));
        match before {
            None => self.created.push(CreatedFile { on, path, sha256 }),
            Some(before) => self.replaced.push(ReplacedFile {
                on,
                path,
                sha256,
                before,
            }),
        }
    }

    /// The outcome of a step that wrote these files.
    pub(in crate::plan) fn outcome(self, notes: Vec<String>) -> Outcome {
        Outcome::Files {
            created: self.created,
            replaced: self.replaced,
            notes,
        }
    }
}

/// Puts every replaced file back and removes every created one, the last written first.
pub(in crate::plan) fn take_back(
    world: &World,
    created: &[CreatedFile],
    replaced: &[ReplacedFile],
) -> Result<(), StepError> {
    for file in replaced.iter().rev() {
        if holds(world, &file.on, &file.path, &file.sha256)? {
            put_back(world, &file.on, &file.path, &file.before)?;
        }
    }
    for file in created.iter().rev() {
        if holds(world, &file.on, &file.path, &file.sha256)? {
            files::remove(&world.node(&file.on)?.local(&file.path))?;
        }
    }
    Ok(())
}

/// True where the file is still what the step wrote.
fn holds(world: &World, on: &str, path: &Path, hash: &str) -> Result<bool, StepError> {
    let found = files::read_optional(&world.node(on)?.local(path))?.map(Zeroizing::new);
    Ok(found.is_some_and(|found| sha256(&found) == hash))
}

/// Puts one kept file back, whatever is there now.
pub(super) fn put_back(
    world: &World,
    on: &str,
    path: &Path,
    before: &KeptFile,
) -> Result<(), StepError> {
    let node = world.node(on)?;
    let old = Zeroizing::new(files::read(&node.local(&before.backup))?);
    let local = node.local(path);
    files::write_atomic(&local, &old, before.mode)?;
    // An owner that stayed needs no right to give files away.
    let is_kept = |found: About| (found.uid, found.gid) == (before.uid, before.gid);
    if !look::demand(&local).is_ok_and(is_kept) {
        files::give(&local, Some(before.uid), Some(before.gid))?;
    }
    Ok(())
}

/// A backup's name carries its content's hash, so that a rerun never overwrites another one.
pub(super) fn backup_path(world: &World, node: &LocalNode, path: &Path, old: &[u8]) -> PathBuf {
    backup_by_hash(world, node, path, &sha256(old))
}

/// The same, for who knows only the SHA-256 of the old contents.
pub(super) fn backup_by_hash(world: &World, node: &LocalNode, path: &Path, hash: &str) -> PathBuf {
    node.backups(&world.backup_dir)
        .join(backup_name(path, hash))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;
    use crate::plan::steps::expectation::FileExpectation;
    use crate::plan::steps::write_file::{self as node_files, WriteFile};

    fn world(root: &Path) -> World {
        World {
            nodes: vec![LocalNode {
                name: "m1".parse().unwrap(),
                root: root.to_owned(),
            }],
            backup_dir: "/state/backups".into(),
            ..World::default()
        }
    }

    fn file(old: &str) -> WriteFile {
        WriteFile {
            what: "etcd.conf".into(),
            path: "/etc/etcd.conf".into(),
            mode: 0o644,
            contents: "new".into(),
            expect: FileExpectation::of(old.as_bytes()),
            starts: None,
        }
    }

    fn access(path: &Path) -> (u32, u32, u32) {
        let found = path.metadata().unwrap();
        (found.mode() & 0o7777, found.uid(), found.gid())
    }

    #[test]
    fn a_replaced_file_comes_back_with_its_mode_and_owner() {
        let dir = tempfile::tempdir().unwrap();
        let (world, path) = (world(dir.path()), dir.path().join("etc/etcd.conf"));
        files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
        files::write_atomic(&path, b"old", 0o640).unwrap();
        if rustix::process::geteuid().is_root() {
            files::give(&path, Some(7), Some(8)).unwrap();
        }
        let before = access(&path);
        let outcome = node_files::write(&world, "m1", &file("old")).unwrap();
        assert_eq!(files::read(&path).unwrap(), b"new");
        assert_eq!(
            access(&path),
            (0o644, before.1, before.2),
            "the owner stays"
        );
        let copy = dir.path().join("state/backups");
        assert_eq!(access(&copy).0, 0o700);
        let copy = copy.join(&files::list(&copy).unwrap()[0]);
        assert_eq!(access(&copy).0, 0o600);

        // Somebody gave it away meanwhile; the receipt knows whose it was.
        if rustix::process::geteuid().is_root() {
            files::give(&path, Some(0), Some(0)).unwrap();
        }
        node_files::restore(&world, "m1", &file("old"), &outcome).unwrap();
        assert_eq!(files::read(&path).unwrap(), b"old");
        assert_eq!(access(&path), before);
    }

    #[test]
    fn what_changed_since_the_plan_or_since_the_step_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let (world, path) = (world(dir.path()), dir.path().join("etc/etcd.conf"));
        files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
        files::write_atomic(&path, b"somebody's", 0o644).unwrap();
        let refused = node_files::write(&world, "m1", &file("old")).unwrap_err();
        assert!(matches!(refused, StepError::Moved { .. }), "{refused}");
        assert_eq!(files::read(&path).unwrap(), b"somebody's");

        let outcome = node_files::write(&world, "m1", &file("somebody's")).unwrap();
        files::write_atomic(&path, b"edited", 0o644).unwrap();
        node_files::restore(&world, "m1", &file("somebody's"), &outcome).unwrap();
        assert_eq!(files::read(&path).unwrap(), b"edited");

        // The same holds for a file that the step has created.
        files::remove(&path).unwrap();
        let new = WriteFile {
            expect: FileExpectation::Absent,
            ..file("")
        };
        let outcome = node_files::write(&world, "m1", &new).unwrap();
        files::write_atomic(&path, b"edited", 0o644).unwrap();
        node_files::restore(&world, "m1", &new, &outcome).unwrap();
        assert_eq!(files::read(&path).unwrap(), b"edited");
        files::write_atomic(&path, b"new", 0o644).unwrap();
        node_files::restore(&world, "m1", &new, &outcome).unwrap();
        assert!(!path.exists());
    }
}
