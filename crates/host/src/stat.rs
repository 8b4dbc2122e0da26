//! File metadata, for local and remote paths.

use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::files::{FileError, failed};
use super::path::HostPath;
use super::remote::Request;

/// Kinds of files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileKind {
    /// A regular file.
    File,
    /// A directory.
    Dir,
    /// A symbolic link.
    Link,
    /// A pipe, a socket or a device.
    Other,
}

/// The result of stat(2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileStat {
    /// The file type.
    pub kind: FileKind,
    /// Permission bits.
    pub mode: u32,
    /// Owner.
    pub uid: u32,
    /// Group.
    pub gid: u32,
    /// ID of the device that holds its file system.
    pub device: u64,
    /// Inode number.
    pub inode: u64,
    /// Size in bytes.
    pub size: u64,
    /// Modification time, if known.
    pub modified: Option<SystemTime>,
}

impl From<&Metadata> for FileStat {
    fn from(found: &Metadata) -> Self {
        Self {
            kind: match found.file_type() {
                kind if kind.is_file() => FileKind::File,
                kind if kind.is_dir() => FileKind::Dir,
                kind if kind.is_symlink() => FileKind::Link,
                _ => FileKind::Other,
            },
            mode: found.mode() & 0o7777,
            uid: found.uid(),
            gid: found.gid(),
            device: found.dev(),
            inode: found.ino(),
            size: found.size(),
            modified: found.modified().ok(),
        }
    }
}

/// Returns a path's metadata, following links; `None` if it does not exist.
///
/// # Errors
/// stat(2) fails.
pub fn at(path: impl Into<HostPath>) -> Result<Option<FileStat>, FileError> {
    path.into()
        .dispatch(Request::Stat, |path| to_stat(path, fs::metadata(path)))
}

/// As [`at`], but does not follow a final symbolic link.
///
/// # Errors
/// As [`at`].
pub fn link_at(path: impl Into<HostPath>) -> Result<Option<FileStat>, FileError> {
    path.into().dispatch(Request::StatLink, |path| {
        to_stat(path, fs::symlink_metadata(path))
    })
}

fn to_stat(path: &Path, found: io::Result<Metadata>) -> Result<Option<FileStat>, FileError> {
    match found {
        Ok(found) => Ok(Some(FileStat::from(&found))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed("inspect", path)(error)),
    }
}

/// As [`at`], for a path that must exist.
///
/// # Errors
/// As [`at`], or the path does not exist.
pub fn require(path: impl Into<HostPath>) -> Result<FileStat, FileError> {
    let path = path.into();
    at(&path)?.ok_or_else(|| path.error("inspect", rustix::io::Errno::NOENT.into()))
}

/// True if the path exists, following links.
///
/// # Errors
/// As [`at`]: it is unknown whether the path exists.
pub fn exists(path: impl Into<HostPath>) -> Result<bool, FileError> {
    Ok(kind(&path.into())?.is_some())
}

/// True for a directory.
///
/// # Errors
/// As [`exists`].
pub fn is_dir(path: impl Into<HostPath>) -> Result<bool, FileError> {
    Ok(kind(&path.into())? == Some(FileKind::Dir))
}

/// True for a regular file.
///
/// # Errors
/// As [`exists`].
pub fn is_file(path: impl Into<HostPath>) -> Result<bool, FileError> {
    Ok(kind(&path.into())? == Some(FileKind::File))
}

/// True for a regular file without any content.
///
/// # Errors
/// As [`exists`].
pub fn is_empty_file(path: impl Into<HostPath>) -> Result<bool, FileError> {
    Ok(at(path)?.is_some_and(|found| found.kind == FileKind::File && found.size == 0))
}

/// True for a regular file that is not empty.
///
/// # Errors
/// As [`exists`].
pub fn has_content(path: impl Into<HostPath>) -> Result<bool, FileError> {
    let found = found(&path.into())?;
    Ok(found.is_some_and(|found| found.kind == FileKind::File && found.size > 0))
}

fn kind(path: &HostPath) -> Result<Option<FileKind>, FileError> {
    Ok(found(path)?.map(|found| found.kind))
}

fn found(path: &HostPath) -> Result<Option<FileStat>, FileError> {
    match at(path) {
        // Nothing exists below a regular file.
        Err(error) if error.source.kind() == ErrorKind::NotADirectory => Ok(None),
        found => found,
    }
}
