//! Backs up the files that a step replaces, on their node, and restores them with their mode and
//! owner on rollback.
//!
//! Invariant: a rollback removes or replaces only what the step wrote. A file that someone has
//! changed since is left alone, and a private key is backed up even if the step has created it.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use etcdha_host::node::{Node, backup_name};
use etcdha_host::stat::{self, FileStat};
use etcdha_host::{HostPath, files, program, transfer};
use etcdha_pki::inspect;
use etcdha_steps::{CreatedFile, FileBackup, Outcome, ReplacedFile, sha256};
use zeroize::Zeroizing;

use crate::context::Context;
use crate::error::StepError;

/// Mode of backups, some of which hold private keys.
const BACKUP_MODE: u32 = 0o600;

/// Backs up a file that is about to be replaced; `None` if it does not exist. Call this before
/// writing the new file.
pub(crate) fn back_up(
    context: &Context,
    on: &str,
    path: &Path,
) -> Result<Option<FileBackup>, StepError> {
    let node = context.node(on)?;
    let local = context.path_on(node, path);
    let Some(old) = files::read_optional(&local)?.map(Zeroizing::new) else {
        return Ok(None);
    };
    let found = stat::require(&local)?;
    let backup = backup_path(context, node, path, &old);
    let copy = node.path(&backup);
    if let Some(parent) = copy.parent() {
        files::ensure_dir(parent, 0o700)?;
    }
    files::write_atomic(&copy, &old, BACKUP_MODE)?;
    Ok(Some(FileBackup {
        backup,
        mode: found.mode,
        uid: found.uid,
        gid: found.gid,
    }))
}

/// Backs up a private key that a rollback is about to remove or replace: a request for it may be with
/// a CA, or its certificate in use elsewhere. A full disk does not stop the rollback.
pub(super) fn back_up_new_key(context: &Context, on: &str, path: &Path) -> Result<(), StepError> {
    let node = context.node(on)?;
    let Some(contents) = files::read_optional(context.path_on(node, path))?.map(Zeroizing::new)
    else {
        return Ok(());
    };
    if inspect::read(&contents).private_keys().next().is_none() {
        return Ok(());
    }
    let copy = node.path(backup_path(context, node, path, &contents));
    save_best_effort(&copy, &contents)
}

/// Copies a file byte for byte with mode 0600, unless the copy exists, and verifies the copy.
pub(super) fn copy_exactly(file: &HostPath, copy: &HostPath) -> Result<(), StepError> {
    if !stat::exists(copy)? {
        transfer::copy(file, copy, BACKUP_MODE)?;
    }
    if program::digest(copy)? == program::digest(file)? {
        return Ok(());
    }
    Err(StepError::PreconditionFailed {
        what: copy.to_string(),
        expected: format!("a copy of {file}"),
        found: "another file".into(),
    })
}

/// Saves a copy during a rollback. Ignores a full disk, which must not stop the rollback.
pub(super) fn save_best_effort(copy: &HostPath, text: &[u8]) -> Result<(), StepError> {
    let write = || {
        if let Some(parent) = copy.parent() {
            files::ensure_dir(parent, 0o700)?;
        }
        files::write_atomic(copy, text, BACKUP_MODE)
    };
    match write() {
        Err(error) if error.source.kind() == ErrorKind::StorageFull => Ok(()),
        written => Ok(written?),
    }
}

/// Collects the files that a step created or replaced, for its receipt.
#[derive(Debug, Default)]
pub(crate) struct Written {
    /// Files that did not exist before.
    pub(crate) created: Vec<CreatedFile>,
    /// Files that replaced others.
    pub(crate) replaced: Vec<ReplacedFile>,
}

impl Written {
    /// Records that `contents` were written to `path`. `before` is the old file's backup, if any.
    pub(crate) fn add(
        &mut self,
        on: &str,
        path: &Path,
        contents: &[u8],
        before: Option<FileBackup>,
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
    pub(crate) fn outcome(self, notes: Vec<String>) -> Outcome {
        Outcome::Files {
            created: self.created,
            replaced: self.replaced,
            notes,
        }
    }
}

/// Restores every replaced file and removes every created one, in reverse order of writing.
pub(crate) fn undo_writes(
    context: &Context,
    created: &[CreatedFile],
    replaced: &[ReplacedFile],
) -> Result<(), StepError> {
    for file in replaced.iter().rev() {
        if has_hash(context, &file.on, &file.path, &file.sha256)? {
            back_up_new_key(context, &file.on, &file.path)?;
            restore_backup(context, &file.on, &file.path, &file.before)?;
        }
    }
    for file in created.iter().rev() {
        if has_hash(context, &file.on, &file.path, &file.sha256)? {
            back_up_new_key(context, &file.on, &file.path)?;
            files::remove(&context.path(&file.on, &file.path)?)?;
        }
    }
    Ok(())
}

/// True if the file still has the contents that the step wrote.
fn has_hash(context: &Context, on: &str, path: &Path, hash: &str) -> Result<bool, StepError> {
    let found = files::read_optional(&context.path(on, path)?)?.map(Zeroizing::new);
    Ok(found.is_some_and(|found| sha256(&found) == hash))
}

/// Restores one backup, whatever is at the path now.
pub(super) fn restore_backup(
    context: &Context,
    on: &str,
    path: &Path,
    before: &FileBackup,
) -> Result<(), StepError> {
    let node = context.node(on)?;
    let old = Zeroizing::new(files::read(node.path(&before.backup))?);
    let local = context.path_on(node, path);
    files::write_atomic(&local, &old, before.mode)?;
    // Skip chown if the owner is unchanged, so that no privilege is needed.
    let has_same_owner = |found: FileStat| (found.uid, found.gid) == (before.uid, before.gid);
    if stat::require(&local).is_ok_and(has_same_owner) {
        return Ok(());
    }
    match files::chown(&local, Some(before.uid), Some(before.gid)) {
        // The step could not keep the owner or the group either.
        Err(error) if error.source.kind() == ErrorKind::PermissionDenied => {
            if stat::require(&local)?.gid != before.gid {
                files::change_mode(&local, files::mode_for_another_group(before.mode))?;
            }
            Ok(())
        }
        result => Ok(result?),
    }
}

/// A backup's name carries its content's hash, so that a rerun never overwrites another one.
pub(super) fn backup_path(context: &Context, node: &Node, path: &Path, old: &[u8]) -> PathBuf {
    backup_by_hash(context, node, path, &sha256(old))
}

/// As `backup_path`, given only the SHA-256 of the old contents.
pub(super) fn backup_by_hash(context: &Context, node: &Node, path: &Path, hash: &str) -> PathBuf {
    node.backups(&context.backup_dir)
        .join(backup_name(path, hash))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use etcdha_steps::{FileExpectation, WriteFile};

    use super::*;
    use crate::operations::write_file as node_files;

    fn context(root: &Path) -> Context {
        Context {
            nodes: vec![Node {
                name: "m1".parse().unwrap(),
                host: etcdha_host::Host::at(root),
            }],
            backup_dir: "/state/backups".into(),
            ..Context::default()
        }
    }

    fn file(old: &str) -> WriteFile {
        WriteFile {
            what: "etcd.conf".into(),
            path: "/etc/etcd.conf".into(),
            mode: 0o644,
            contents: "new".into(),
            expect: FileExpectation::of_text(old),
            starts: None,
        }
    }

    fn access(path: &Path) -> (u32, u32, u32) {
        let found = path.metadata().unwrap();
        (found.mode() & 0o7777, found.uid(), found.gid())
    }

    #[test]
    fn a_replaced_file_is_restored_with_its_mode_and_owner() {
        let dir = tempfile::tempdir().unwrap();
        let (context, path) = (context(dir.path()), dir.path().join("etc/etcd.conf"));
        files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
        files::write_atomic(&path, b"old", 0o640).unwrap();
        if rustix::process::geteuid().is_root() {
            files::chown(&path, Some(7), Some(8)).unwrap();
        }
        let before = access(&path);
        let outcome = node_files::write(&context, "m1", &file("old")).unwrap();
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

        // Someone has changed the owner since; the receipt knows the original one.
        if rustix::process::geteuid().is_root() {
            files::chown(&path, Some(0), Some(0)).unwrap();
        }
        node_files::restore(&context, "m1", &file("old"), &outcome).unwrap();
        assert_eq!(files::read(&path).unwrap(), b"old");
        assert_eq!(access(&path), before);
    }

    #[test]
    fn what_changed_since_the_plan_or_since_the_step_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let (context, path) = (context(dir.path()), dir.path().join("etc/etcd.conf"));
        files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
        files::write_atomic(&path, b"somebody's", 0o644).unwrap();
        let refused = node_files::write(&context, "m1", &file("old")).unwrap_err();
        assert!(
            matches!(refused, StepError::PreconditionFailed { .. }),
            "{refused}"
        );
        assert_eq!(files::read(&path).unwrap(), b"somebody's");

        let outcome = node_files::write(&context, "m1", &file("somebody's")).unwrap();
        files::write_atomic(&path, b"edited", 0o644).unwrap();
        node_files::restore(&context, "m1", &file("somebody's"), &outcome).unwrap();
        assert_eq!(files::read(&path).unwrap(), b"edited");

        // The same holds for a file that the step has created.
        files::remove(&path).unwrap();
        let new = WriteFile {
            expect: FileExpectation::Absent,
            ..file("")
        };
        let outcome = node_files::write(&context, "m1", &new).unwrap();
        files::write_atomic(&path, b"edited", 0o644).unwrap();
        node_files::restore(&context, "m1", &new, &outcome).unwrap();
        assert_eq!(files::read(&path).unwrap(), b"edited");
        files::write_atomic(&path, b"new", 0o644).unwrap();
        node_files::restore(&context, "m1", &new, &outcome).unwrap();
        assert!(!path.exists());
    }

    #[test]
    fn a_file_with_a_password_is_rolled_back_from_a_receipt_without_it() {
        let dir = tempfile::tempdir().unwrap();
        let (context, path) = (context(dir.path()), dir.path().join("etc/etcd.conf"));
        files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
        files::write_atomic(&path, b"old", 0o644).unwrap();
        let step = WriteFile {
            contents: "password=hush".into(),
            ..file("old")
        };
        let stored = serde_json::to_string(&step).unwrap();
        assert!(!stored.contains("hush"), "{stored}");
        let read: WriteFile = serde_json::from_str(&stored).unwrap();
        assert!(
            node_files::write(&context, "m1", &read).is_err(),
            "a digest is never written"
        );

        node_files::write(&context, "m1", &step).unwrap();
        // Killed before the outcome was recorded.
        node_files::restore(&context, "m1", &read, &Outcome::Plain).unwrap();
        assert_eq!(files::read(&path).unwrap(), b"old");
    }
}
