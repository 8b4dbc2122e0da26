//! Atomic writes, for files that a kubelet, etcd or a person reads.
//!
//! Invariant: readers only ever see a complete file. Contents go to a temporary file in the same
//! directory, whose name starts with a dot (the kubelet ignores those). It is synced and renamed
//! into place, and the directory is synced. The mode is set before the first byte is written, so a
//! private key is never readable by others.

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use etcdha_model::is_withheld;
use rustix::fs::OFlags;

use crate::links;
use crate::path::HostPath;
use crate::remote::{Request, keys};

use super::replace::inherit_owner;
use super::{
    FileError, SyncMode, ensure_dir, failed, list, make_dir, parent_of, sync_dir,
    sync_file_systems, sync_parent,
};

/// Marks the name of a temporary file that is being written.
pub(crate) const STAGED_MARKER: &str = ".etcdha-new-";

/// The usual longest time between creating a staged file and locking it. A busy machine takes longer.
const LOCK_DELAY: Duration = Duration::from_millis(100);

/// Atomically replaces or creates `path` with `contents` and `mode`. A replaced file keeps its
/// owner and group as far as this user may set them. If `path` is a symbolic link, its target is replaced.
pub fn write_atomic(
    path: impl Into<HostPath>,
    contents: &[u8],
    mode: u32,
) -> Result<(), FileError> {
    let path = path.into();
    if let Some((host, inside)) = path.remote() {
        let request = Request::Write(inside.to_owned(), mode);
        return host.request(&request, contents).map(|(done, _)| done);
    }
    let path = &links::write_target(path.path());
    let staged = stage(path, contents, mode, SyncMode::PerFile)?;
    staged.persist(path).map_err(|error| {
        // Writing in place would not be atomic, and a container's runtime would overwrite it.
        let reason = "it is a mount point, as in a container, and can't be replaced; unmount it, or \
                      make this change where it is mounted from";
        failed("write", path)(match error.error.kind() {
            io::ErrorKind::ResourceBusy => io::Error::other(reason),
            _ => error.error,
        })
    })?;
    sync_parent(path)
}

/// Writes a new file. Fails if the path exists, even if it was created concurrently.
pub fn write_new(path: impl Into<HostPath>, contents: &[u8], mode: u32) -> Result<(), FileError> {
    let path = path.into();
    if let Some((host, inside)) = path.remote() {
        let request = Request::WriteNew(inside.to_owned(), mode);
        return host.request(&request, contents).map(|(done, _)| done);
    }
    let path = path.path();
    let staged = stage(path, contents, mode, SyncMode::PerFile)?;
    staged
        .persist_noclobber(path)
        .map_err(|error| failed("create", path)(error.error))?;
    sync_parent(path)
}

/// As [`write_new`], for the same contents at many paths. Missing directories are created with
/// `dir_mode`.
///
/// # Errors
/// The first failure. Files that were written before it stay.
pub fn write_new_all(
    paths: &[HostPath],
    contents: &[u8],
    mode: u32,
    dir_mode: u32,
) -> Result<(), FileError> {
    if paths.iter().any(|path| path.remote().is_some()) {
        return paths.iter().try_for_each(|path| {
            ensure_dir(path.with_path(parent_of(path.path())), dir_mode)?;
            write_new(path, contents, mode)
        });
    }
    // Each staged file stays open until it is renamed.
    const MAX_OPEN_FILES: usize = 200;
    let sync = SyncMode::of(paths.len());
    let paths: Vec<_> = paths.iter().map(HostPath::path).collect();
    for paths in paths.chunks(MAX_OPEN_FILES) {
        let mut staged = Vec::with_capacity(paths.len());
        for path in paths {
            make_dir(parent_of(path), dir_mode, sync)?;
            staged.push(stage(path, contents, mode, sync)?);
        }
        let directories: Vec<&Path> = paths.iter().map(|path| parent_of(path)).collect();
        if sync == SyncMode::WholeFileSystem {
            sync_file_systems(&directories)?;
        }
        for (path, staged) in paths.iter().zip(staged) {
            let persisted = staged.persist_noclobber(path);
            persisted.map_err(|error| failed("create", path)(error.error))?;
        }
        match sync {
            SyncMode::PerFile => directories.iter().try_for_each(sync_dir)?,
            SyncMode::WholeFileSystem => sync_file_systems(&directories)?,
        }
    }
    Ok(())
}

fn stage(
    path: &Path,
    contents: &[u8],
    mode: u32,
    sync: SyncMode,
) -> Result<tempfile::NamedTempFile, FileError> {
    keys::reject_placeholders(contents).map_err(failed("write", path))?;
    if is_withheld(contents) {
        let reason = "the receipt holds only a digest of its text: run the command again";
        return Err(failed("write", path)(io::Error::other(reason)));
    }
    let mut file = stage_empty(path, mode)?;
    file.write_all(contents).map_err(failed("write", path))?;
    if sync == SyncMode::PerFile {
        file.as_file().sync_all().map_err(failed("write", path))?;
    }
    Ok(file)
}

/// Fails if `path` is a device. A link to `/dev/null` is how systemd's files are switched off, and
/// paths of hosts arrive here with their links resolved.
pub(super) fn refuse_device(action: &'static str, path: &Path) -> Result<(), FileError> {
    let kind = fs::symlink_metadata(path).map(|found| found.file_type());
    if kind.is_ok_and(|kind| kind.is_char_device() || kind.is_block_device()) {
        let reason = "it is a device; if a link leads there, remove the link";
        return Err(failed(action, path)(io::Error::other(reason)));
    }
    Ok(())
}

/// Fails if a rename to `path` would replace a device, a pipe or a socket, or a link to one.
pub(crate) fn refuse_special(path: &Path) -> Result<(), FileError> {
    if fs::metadata(path).is_ok_and(|found| !found.is_file() && !found.is_dir()) {
        let reason = "not a regular file, but a device, a pipe or a socket; \
                      name another file, or remove the link that leads there";
        return Err(failed("write", path)(io::Error::other(reason)));
    }
    Ok(())
}

/// Creates the temporary file beside `path`, with the owner of the existing file.
pub(crate) fn stage_empty(path: &Path, mode: u32) -> Result<tempfile::NamedTempFile, FileError> {
    refuse_special(path)?;
    let directory = parent_of(path);
    let name = path
        .file_name()
        .map(|name| name.to_string_lossy().into_owned())
        .unwrap_or_default();
    sweep(directory);
    let file = loop {
        let file = tempfile::Builder::new()
            .prefix(&format!(".{name}{STAGED_MARKER}"))
            .permissions(Permissions::from_mode(mode))
            .tempfile_in(directory)
            .map_err(|error| failed("write", path)(os_error(error)))?;
        if claim(&file).map_err(failed("lock", path))? {
            break file;
        }
    };
    // The umask may have cleared some of the requested bits.
    file.as_file()
        .set_permissions(Permissions::from_mode(mode))
        .map_err(failed("write", path))?;
    if let Ok(old) = fs::metadata(path) {
        inherit_owner(file.as_file(), path, &old, mode)
            .map_err(failed("keep the owner of", path))?;
    }
    Ok(file)
}

/// Takes the lock that tells [`sweep`] that a file is in use. Returns false if the sweep of another
/// thread or run has come first.
fn claim(file: &tempfile::NamedTempFile) -> io::Result<bool> {
    file.as_file().lock()?;
    fs::exists(file.path())
}

/// Returns the underlying OS error, without the temporary file's name.
fn os_error(error: io::Error) -> io::Error {
    // The error code is only available from the message.
    let text = error.to_string();
    let code = text.split_once("(os error ").and_then(|(_, rest)| {
        let (code, _) = rest.split_once(')')?;
        code.parse().ok()
    });
    code.map_or(error, io::Error::from_raw_os_error)
}

/// Removes the leftovers of killed runs from a directory: staged files that are not locked. Best
/// effort, because a leftover must not prevent a write.
pub fn sweep(directory: impl Into<HostPath>) {
    let _ = directory.into().dispatch(Request::Sweep, |directory| {
        sweep_local(directory);
        Ok(())
    });
}

fn sweep_local(directory: &Path) {
    let names = list(directory).unwrap_or_default();
    let staged = |name: &&String| name.starts_with('.') && name.contains(STAGED_MARKER);
    for name in names.iter().filter(staged) {
        let path = directory.join(name);
        // The lock is held until the file is gone, so that a writer which gets it next notices.
        if let Ok(file) = open_leftover(&path)
            && is_past_lock_delay(&file)
            && file.try_lock().is_ok()
        {
            let _ = fs::remove_file(&path);
        }
    }
}

/// Opens a regular file without following links or blocking: anyone who can write to the directory
/// could have put a pipe or a link there.
fn open_leftover(path: &Path) -> io::Result<File> {
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let flags = i32::try_from(flags.bits()).unwrap_or_default();
    let file = File::options().read(true).custom_flags(flags).open(path)?;
    if file.metadata()?.is_file() {
        Ok(file)
    } else {
        Err(io::ErrorKind::InvalidInput.into())
    }
}

/// False for a file that was just created and may not be locked yet.
fn is_past_lock_delay(file: &File) -> bool {
    let modified = file.metadata().and_then(|metadata| metadata.modified());
    modified.is_ok_and(|modified| modified.elapsed().is_ok_and(|age| age > LOCK_DELAY))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;
    use std::time::SystemTime;

    use super::super::tests::mode_of;
    use super::super::{change_mode, read, remove, rename};
    use super::*;

    #[test]
    fn a_write_follows_a_link_and_keeps_it() {
        let dir = tempfile::tempdir().unwrap();
        let (link, file) = (dir.path().join("hosts"), dir.path().join("own/hosts"));
        ensure_dir(file.parent().unwrap(), 0o755).unwrap();
        write_new(&file, b"old", 0o644).unwrap();
        std::os::unix::fs::symlink("own/hosts", &link).unwrap();
        write_atomic(&link, b"new", 0o644).unwrap();
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        assert_eq!(read(&file).unwrap(), b"new");
    }

    #[test]
    fn an_atomic_write_replaces_contents_and_mode_and_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ca.key");
        write_atomic(&path, b"one", 0o644).unwrap();
        write_atomic(&path, b"two", 0o600).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"two");
        assert_eq!(mode_of(&path), 0o600);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_writer_that_is_slow_to_lock_its_file_notices_a_sweep() {
        let dir = tempfile::tempdir().unwrap();
        let old = SystemTime::now() - Duration::from_secs(1);
        let [prompt, slow] = [(); 2].map(|()| {
            let file = tempfile::NamedTempFile::with_prefix_in(".a.etcdha-new-", &dir).unwrap();
            file.as_file().set_modified(old).unwrap();
            file
        });
        assert!(claim(&prompt).unwrap());
        sweep(dir.path());
        assert!(prompt.path().exists());
        assert!(!claim(&slow).unwrap());
    }

    #[test]
    fn leftovers_are_swept_but_files_being_written_are_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("etcd.yaml");
        let old = SystemTime::now() - Duration::from_secs(1);
        let place = |name: &str| {
            let file = File::create(dir.path().join(name)).unwrap();
            file.set_modified(old).unwrap();
            file
        };
        drop(place(".etcd.yaml.etcdha-new-a"));
        drop(place(".ca.crt.etcdha-next"));
        let writing = place(".other.yaml.etcdha-new-b");
        writing.lock().unwrap();
        // A file that was just created is not locked yet. A clock that was set back must not
        // matter.
        let begun = place(".x.etcdha-new-c");
        begun
            .set_modified(SystemTime::now() + Duration::from_secs(60))
            .unwrap();
        write_atomic(&path, b"one", 0o600).unwrap();
        let kept = [
            ".ca.crt.etcdha-next",
            ".other.yaml.etcdha-new-b",
            ".x.etcdha-new-c",
            "etcd.yaml",
        ];
        assert_eq!(list(dir.path()).unwrap(), kept);
    }

    #[test]
    fn a_sweep_skips_pipes_and_links() {
        let dir = tempfile::tempdir().unwrap();
        let other = tempfile::NamedTempFile::new().unwrap();
        let old = SystemTime::now() - Duration::from_secs(1);
        other.as_file().set_modified(old).unwrap();
        let pipe = dir.path().join(".a.etcdha-new-pipe");
        let mode = rustix::fs::Mode::RUSR;
        rustix::fs::mknodat(rustix::fs::CWD, &pipe, rustix::fs::FileType::Fifo, mode, 0).unwrap();
        let link = dir.path().join(".a.etcdha-new-link");
        std::os::unix::fs::symlink(other.path(), &link).unwrap();
        write_atomic(dir.path().join("a"), b"one", 0o600).unwrap();
        assert_eq!(list(dir.path()).unwrap().len(), 3);
        assert!(other.path().exists());
    }

    #[test]
    fn a_new_file_is_never_written_over_another() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ca.key");
        write_new(&path, b"one", 0o600).unwrap();
        assert!(write_new(&path, b"two", 0o600).is_err());
        assert_eq!(fs::read(&path).unwrap(), b"one");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn write_new_all_writes_many_paths_and_replaces_none() {
        let dir = tempfile::tempdir().unwrap();
        let paths: Vec<_> = (0..450)
            .map(|number| dir.path().join(format!("n{}/{number}.crt", number % 7)))
            .collect();
        let targets: Vec<_> = paths.iter().map(HostPath::from).collect();
        write_new_all(&targets, b"CA", 0o644, 0o700).unwrap();
        for path in &paths {
            assert_eq!(fs::read(path).unwrap(), b"CA");
            assert_eq!(fs::metadata(path).unwrap().mode() & 0o777, 0o644);
        }
        let parent = fs::metadata(dir.path().join("n3")).unwrap();
        assert_eq!(parent.mode() & 0o777, 0o700);
        write_atomic(&paths[3], b"mine", 0o644).unwrap();
        for paths in [&targets[3..4], &targets[..]] {
            assert!(write_new_all(paths, b"CA", 0o644, 0o700).is_err());
        }
        assert_eq!(fs::read(&paths[3]).unwrap(), b"mine");
        let left = list(dir.path().join("n3")).unwrap();
        assert!(left.iter().all(|name| !name.starts_with('.')), "{left:?}");
    }

    #[test]
    fn devices_and_pipes_are_never_replaced() {
        use rustix::fs::{CWD, FileType, Mode, makedev, mknodat};
        let dir = tempfile::tempdir().unwrap();
        let [pipe, null, link] = ["pipe", "null", "link"].map(|name| dir.path().join(name));
        mknodat(CWD, &pipe, FileType::Fifo, Mode::RUSR, 0).unwrap();
        std::os::unix::fs::symlink(&pipe, &link).unwrap();
        let error = write_atomic(&link, b"x", 0o644).unwrap_err();
        assert!(error.source.to_string().contains("not a regular file"));
        assert!(crate::staged::StagedFile::begin(&pipe, 0o600).is_err());
        assert!(fs::metadata(&link).unwrap().file_type().is_fifo());
        // Only root may create a device.
        if mknodat(
            CWD,
            &null,
            FileType::CharacterDevice,
            Mode::RUSR,
            makedev(1, 3),
        )
        .is_ok()
        {
            assert!(write_atomic(&null, b"x", 0o644).is_err());
            assert!(remove(&null).is_err() && change_mode(&null, 0o600).is_err());
            assert!(rename(&null, &link).is_err() && rename(&pipe, &null).is_err());
            assert!(fs::metadata(&null).unwrap().file_type().is_char_device());
        }
    }
}
