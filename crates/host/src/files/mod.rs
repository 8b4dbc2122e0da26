//! File operations on any host.

mod atomic;
mod replace;

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions, TryLockError};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use etcdha_model::bytes as size;
use rustix::io::Errno;

use atomic::refuse_device;
pub(super) use atomic::{STAGED_MARKER, refuse_special, stage_empty};
pub use atomic::{sweep, write_atomic, write_new, write_new_all};
pub use replace::{ensure_replaceable, mode_for_another_group};

use super::host::Host;
use super::path::HostPath;
use super::remote::Request;

/// How a batch of files is made durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SyncMode {
    /// One fsync per file.
    PerFile,
    /// One sync per file system: one journal commit instead of hundreds, at the cost of also
    /// flushing the pending writes of other processes.
    WholeFileSystem,
}

impl SyncMode {
    /// With more files than this, syncing whole file systems is faster.
    const MAX_PER_FILE: usize = 16;

    pub(super) fn of(files: usize) -> Self {
        if files <= Self::MAX_PER_FILE {
            Self::PerFile
        } else {
            Self::WholeFileSystem
        }
    }
}

/// An I/O error with the action and the path that caused it.
#[derive(Debug, thiserror::Error)]
#[error("{action} {path}", path = path.display())]
pub struct FileError {
    /// The attempted action, such as `write` or `read`.
    pub action: &'static str,
    /// The file or directory.
    pub path: PathBuf,
    /// The operating system's error.
    #[source]
    pub source: io::Error,
}

impl FileError {
    /// True if the disk or its file system is damaged, as opposed to a failure to reach it.
    pub fn is_media_error(&self) -> bool {
        let errno = Errno::from_io_error(&self.source);
        matches!(errno, Some(Errno::IO | Errno::UCLEAN | Errno::BADMSG))
    }
}

pub(super) fn failed<'a>(
    action: &'static str,
    path: &'a Path,
) -> impl FnOnce(io::Error) -> FileError + 'a {
    move |source| FileError {
        action,
        path: path.to_owned(),
        source,
    }
}

/// Size limit for files that are read whole: certificates, manifests, lists. Larger ones are read
/// in parts ([`open_regular`]).
const MAX_READ_BYTES: u64 = 64 << 20;

/// Reads a whole file; `None` if it does not exist.
///
/// # Errors
/// The file can't be read, or is too large to be read whole.
pub fn read_optional(path: impl Into<HostPath>) -> Result<Option<Vec<u8>>, FileError> {
    let path = path.into();
    if let Some((host, inside)) = path.remote() {
        let (exists, bytes) = host.request::<bool>(&Request::Read(inside.to_owned()), &[])?;
        return Ok(exists.then_some(bytes));
    }
    let path = path.path();
    match read_bounded(path, MAX_READ_BYTES) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed("read", path)(error)),
    }
}

/// Rejects an oversized regular file without reading it. A pipe, such as a shell's `<(…)`, has no
/// length and is read up to the limit.
fn read_bounded(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    let mut bytes = Vec::new();
    if length <= limit {
        bytes.reserve(usize::try_from(length).unwrap_or_default());
        file.take(limit + 1).read_to_end(&mut bytes)?;
    }
    if length > limit || bytes.len() as u64 > limit {
        let what = format!("larger than {}: this is another kind of file", size(limit));
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, what));
    }
    Ok(bytes)
}

/// Returns why a user other than root could replace a program, if one could: the program, or a
/// directory above it on its host, is missing, owned by another user, or writable by others. A
/// directory with the sticky bit protects its entries.
///
/// # Errors
/// The host can't be reached.
pub fn replaceable_by_others(host: &Host, program: &Path) -> Result<Option<String>, FileError> {
    host.dispatch(Request::ReplaceableByOthers(program.to_owned()), |root| {
        Ok(replaceable_below(root, host.path(program).path()))
    })
}

fn replaceable_below(root: &Path, program: &Path) -> Option<String> {
    let ancestors = program.ancestors().take_while(|it| it.starts_with(root));
    for ancestor in ancestors {
        let Ok(found) = fs::metadata(ancestor) else {
            return Some("is missing".to_owned());
        };
        let (mode, ancestor) = (found.mode(), ancestor.display());
        let is_sticky = found.is_dir() && mode & 0o1000 != 0;
        let is_writable = mode & 0o002 != 0 || (found.gid() != 0 && mode & 0o020 != 0);
        if found.uid() != 0 {
            let user = found.uid();
            return Some(format!(
                "can be replaced by user {user}, who owns {ancestor}"
            ));
        }
        if is_writable && !is_sticky {
            return Some(format!(
                "can be replaced by others, who may write to {ancestor}"
            ));
        }
    }
    None
}

/// Reads a whole file that must exist.
///
/// # Errors
/// As [`read_optional`], or the file does not exist.
pub fn read(path: impl Into<HostPath>) -> Result<Vec<u8>, FileError> {
    let path = path.into();
    read_optional(&path)?.ok_or_else(|| path.error("read", Errno::NOENT.into()))
}

/// Reads `length` bytes at `offset`; fewer at the end of the file.
///
/// # Errors
/// It can't be read.
pub fn read_part(
    path: impl Into<HostPath>,
    offset: u64,
    length: usize,
) -> Result<Vec<u8>, FileError> {
    let path = path.into();
    if let Some((host, inside)) = path.remote() {
        let request = Request::ReadPart(inside.to_owned(), offset, length);
        let ((), compressed) = host.request(&request, &[])?;
        return zstd::bulk::decompress(&compressed, length).map_err(|why| path.error("read", why));
    }
    let path = path.path();
    let read = || {
        let mut file = File::open(path)?;
        file.seek(SeekFrom::Start(offset))?;
        let mut bytes = Vec::new();
        file.take(length as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    read().map_err(failed("read", path))
}

/// True if a process holds an exclusive lock on the file (flock(2)), as etcd does on its database; false
/// if the file does not exist. It asks for a shared lock, so that two such checks don't see each other.
///
/// # Errors
/// It can't be opened or locked.
pub fn is_locked(path: impl Into<HostPath>) -> Result<bool, FileError> {
    path.into().dispatch(Request::IsLocked, |path| {
        let file = match File::open(path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            Err(error) => return Err(failed("open", path)(error)),
        };
        match file.try_lock_shared() {
            Ok(()) => Ok(false),
            Err(TryLockError::WouldBlock) => Ok(true),
            Err(TryLockError::Error(error)) => Err(failed("lock", path)(error)),
        }
    })
}

/// Opens a regular file for random access. Pipes and devices are rejected.
pub fn open_regular(path: impl Into<HostPath>) -> Result<File, FileError> {
    let path = path.into();
    let path = path.local()?;
    let metadata = fs::metadata(path).map_err(failed("read", path))?;
    if metadata.is_dir() {
        return Err(failed("read", path)(io::ErrorKind::IsADirectory.into()));
    }
    if !metadata.is_file() {
        let reason = "not a regular file, but a pipe or a device";
        return Err(failed("read", path)(io::Error::other(reason)));
    }
    File::open(path).map_err(failed("read", path))
}

/// Fails if the directory does not exist.
pub fn require_dir(path: impl Into<HostPath>) -> Result<(), FileError> {
    path.into().dispatch(Request::RequireDir, |path| {
        let opened = fs::read_dir(path).map(drop);
        let opened = opened.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => {
                let what = "No such file or directory: create it, or name another one";
                io::Error::new(io::ErrorKind::NotFound, what)
            }
            _ => error,
        });
        opened.map_err(failed("open directory", path))
    })
}

/// Returns the sorted names in a directory; empty if it does not exist.
pub fn list(path: impl Into<HostPath>) -> Result<Vec<String>, FileError> {
    path.into().dispatch(Request::List, |path| {
        let entries = match fs::read_dir(path) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(failed("list", path)(error)),
        };
        let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        let mut names = names
            .collect::<io::Result<Vec<_>>>()
            .map_err(failed("list", path))?;
        names.sort();
        Ok(names)
    })
}

/// Returns the sorted names of the regular files in a directory, each with its size. It is empty if the
/// directory does not exist.
///
/// # Errors
/// The directory can't be read.
pub fn list_with_sizes(path: impl Into<HostPath>) -> Result<Vec<(String, u64)>, FileError> {
    path.into().dispatch(Request::ListWithSizes, |path| {
        let with_size = |name: String| {
            // It may have been removed since.
            let metadata = fs::metadata(path.join(&name)).ok()?;
            metadata.is_file().then_some((name, metadata.len()))
        };
        Ok(list(path)?.into_iter().filter_map(with_size).collect())
    })
}

/// Changes the owner and group of a file or directory; `None` leaves that ID unchanged. Symbolic
/// links are not followed.
///
/// # Errors
/// The path does not exist, or permission is denied.
pub fn chown(
    path: impl Into<HostPath>,
    uid: Option<u32>,
    gid: Option<u32>,
) -> Result<(), FileError> {
    path.into().dispatch(
        |path| Request::Chown(path, uid, gid),
        |path| {
            refuse_device("set the owner of", path)?;
            std::os::unix::fs::lchown(path, uid, gid).map_err(failed("set the owner of", path))
        },
    )
}

/// Sets the permission bits of a file or directory.
///
/// # Errors
/// The path does not exist, or permission is denied.
pub fn change_mode(path: impl Into<HostPath>, mode: u32) -> Result<(), FileError> {
    path.into().dispatch(
        |path| Request::ChangeMode(path, mode),
        |path| {
            refuse_device("set the mode of", path)?;
            fs::set_permissions(path, Permissions::from_mode(mode))
                .map_err(failed("set the mode of", path))
        },
    )
}

/// Creates a directory with `mode`, and missing parents with 0755. An existing directory is left
/// unchanged.
pub fn ensure_dir(path: impl Into<HostPath>, mode: u32) -> Result<(), FileError> {
    path.into().dispatch(
        |path| Request::EnsureDir(path, mode),
        |path| make_dir(path, mode, SyncMode::PerFile),
    )
}

/// As [`ensure_dir`], but `sync` may leave it to the caller to sync the file system later.
pub(super) fn make_dir(path: &Path, mode: u32, sync: SyncMode) -> Result<(), FileError> {
    if path.is_dir() {
        return Ok(());
    }
    match path.parent() {
        // The parent of a bare name is the current directory, which exists.
        Some(parent) if !parent.as_os_str().is_empty() => make_dir(parent, 0o755, sync)?,
        _ => {}
    }
    match fs::DirBuilder::new().mode(mode).create(path) {
        Ok(()) => fs::set_permissions(path, Permissions::from_mode(mode))
            .map_err(failed("set the mode of", path))?,
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => {}
        Err(error) => return Err(failed("create directory", path)(error)),
    }
    match sync {
        SyncMode::PerFile => sync_parent(path),
        SyncMode::WholeFileSystem => Ok(()),
    }
}

/// Removes a file. Succeeds if it does not exist.
pub fn remove(path: impl Into<HostPath>) -> Result<(), FileError> {
    path.into().dispatch(Request::Remove, |path| {
        refuse_device("remove", path)?;
        match fs::remove_file(path) {
            Ok(()) => sync_parent(path),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(failed("remove", path)(error)),
        }
    })
}

/// Removes a directory recursively. Succeeds if it does not exist.
pub fn remove_tree(path: impl Into<HostPath>) -> Result<(), FileError> {
    path.into()
        .dispatch(Request::RemoveTree, |path| match fs::remove_dir_all(path) {
            Ok(()) => sync_parent(path),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(failed("remove", path)(error)),
        })
}

/// True for a directory that contains nothing but leftovers of killed runs.
///
/// # Errors
/// The directory can't be listed.
pub fn has_only_leftovers(directory: impl Into<HostPath>) -> Result<bool, FileError> {
    let directory = directory.into();
    let is_leftover = |name: &String| name.contains(STAGED_MARKER);
    Ok(super::stat::is_dir(&directory)? && list(&directory)?.iter().all(is_leftover))
}

/// Removes a directory if it is empty or contains only leftovers of killed runs. Otherwise, or if
/// it does not exist, does nothing.
pub fn remove_empty_dir(path: impl Into<HostPath>) -> Result<(), FileError> {
    path.into().dispatch(Request::RemoveEmptyDir, |path| {
        sweep(path);
        match fs::remove_dir(path) {
            Ok(()) => sync_parent(path),
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::NotFound
                        | io::ErrorKind::DirectoryNotEmpty
                        | io::ErrorKind::ResourceBusy
                ) =>
            {
                Ok(())
            }
            Err(error) => Err(failed("remove directory", path)(error)),
        }
    })
}

/// Renames within one filesystem and makes the new name durable.
pub fn rename(from: impl Into<HostPath>, to: impl Into<HostPath>) -> Result<(), FileError> {
    from.into()
        .dispatch_with(&to.into(), Request::Rename, |from, to| {
            refuse_device("rename", from)?;
            refuse_device("replace", to)?;
            fs::rename(from, to).map_err(failed("rename", from))?;
            sync_parent(to)?;
            sync_parent(from)
        })
}

/// Renames without syncing, for callers that sync the directory themselves.
pub(super) fn rename_unsynced(from: &Path, to: &Path) -> Result<(), FileError> {
    fs::rename(from, to).map_err(failed("rename", from))
}

/// Sets permission bits that the umask may have cleared.
pub(super) fn set_mode(file: &File, mode: u32) -> io::Result<()> {
    file.set_permissions(Permissions::from_mode(mode))
}

/// Syncs each file system that holds one of these directories, once: contents, names, and the
/// writes of other processes. `syncfs(2)` reports failed writes since Linux 5.8.
pub(super) fn sync_file_systems(directories: &[&Path]) -> Result<(), FileError> {
    let mut seen = BTreeSet::new();
    for directory in directories {
        let mut sync = || {
            let opened = File::open(directory)?;
            if seen.insert(opened.metadata()?.dev()) {
                rustix::fs::syncfs(&opened)?;
            }
            Ok(())
        };
        sync().map_err(failed("sync the file system of", directory))?;
    }
    Ok(())
}

/// Makes the contents of a file durable that another program has written.
pub fn sync_file(path: impl Into<HostPath>) -> Result<(), FileError> {
    path.into().dispatch(Request::SyncFile, |path| {
        open_regular(path)?.sync_all().map_err(failed("sync", path))
    })
}

/// Makes a directory's entries durable.
pub fn sync_dir(directory: impl Into<HostPath>) -> Result<(), FileError> {
    directory.into().dispatch(Request::SyncDir, |directory| {
        File::open(directory)
            .and_then(|handle| handle.sync_all())
            .map_err(failed("sync directory", directory))
    })
}

/// Syncs the directory that holds `path`, so that a rename or removal survives a power cut.
pub(super) fn sync_parent(path: &Path) -> Result<(), FileError> {
    sync_dir(parent_of(path))
}

fn parent_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    pub(super) fn mode_of(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o7777
    }

    #[test]
    fn only_a_regular_file_is_opened_for_random_access() {
        let dir = tempfile::tempdir().unwrap();
        assert!(open_regular(dir.path()).is_err());
        let error = open_regular(Path::new("/dev/null")).unwrap_err();
        let why = std::error::Error::source(&error).unwrap().to_string();
        assert!(why.contains("a pipe or a device"), "{why}");
        write_new(dir.path().join("x"), b"", 0o600).unwrap();
        open_regular(dir.path().join("x")).unwrap();
    }

    #[test]
    fn a_file_that_is_too_large_is_refused_by_its_length() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("etcd.yaml");
        let file = File::create(&path).unwrap();
        file.set_len(7).unwrap();
        assert_eq!(read_bounded(&path, 7).unwrap(), [0; 7]);
        for endless in [path.as_path(), Path::new("/dev/zero")] {
            let error = read_bounded(endless, 6).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
        }
        file.set_len(1 << 40).unwrap();
        let error = read(&path).unwrap_err();
        let why = std::error::Error::source(&error).unwrap().to_string();
        assert_eq!(why, "larger than 64 MiB: this is another kind of file");
    }

    #[test]
    fn directories_get_their_mode_and_missing_files_are_none() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/b");
        ensure_dir(&path, 0o700).unwrap();
        ensure_dir(&path, 0o755).unwrap();
        assert_eq!(mode_of(&path), 0o700);
        assert_eq!(read_optional(path.join("none")).unwrap(), None);
        remove(path.join("none")).unwrap();
    }

    #[test]
    fn only_an_exclusive_lock_counts_as_a_lock() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().lock_shared().unwrap();
        assert!(!is_locked(file.path()).unwrap());
        file.as_file().lock().unwrap();
        assert!(is_locked(file.path()).unwrap());
    }
}
