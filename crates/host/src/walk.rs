//! Lists the files below a directory, with their modes, owners and contents.
//!
//! Invariant: the walk ends. Links to directories are not followed, and depth, number of files and
//! their size are bounded; what is beyond a bound is reported, not left out.

use std::fmt;
use std::fs;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::files::FileError;
use super::path::HostPath;
use super::remote::{RemoteHost, Request};

/// Certificate directories are never deeper; kubeadm's has two levels.
const MAX_DEPTH: usize = 8;

/// Certificate directories never have more files.
const MAX_FILES: usize = 10_000;

/// No certificate, key or revocation list that etcd can load comes near this many bytes.
const MAX_BYTES: u64 = 16 * 1024 * 1024;

/// A file that was found.
#[derive(Clone)]
pub struct WalkedFile {
    /// Its path, including the directory, as [`HostPath::shown`] gives it.
    pub path: PathBuf,
    /// Permission bits.
    pub mode: u32,
    /// Owner.
    pub uid: u32,
    /// Contents, or why there are none. Wiped when dropped: they may be a private key.
    pub contents: Result<Zeroizing<Vec<u8>>, String>,
}

impl fmt::Debug for WalkedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WalkedFile")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

/// Reads every regular file below `dir`, sorted by path. Links to files are followed, because the
/// kubelet keeps its current certificate behind one. `follow` resolves a path, since links below
/// another host's root are relative to that root.
///
/// # Errors
/// The directory itself can't be read, or holds too many files.
pub fn walk(
    dir: impl Into<HostPath>,
    follow: &dyn Fn(&Path) -> PathBuf,
) -> Result<Vec<WalkedFile>, FileError> {
    let dir = dir.into();
    if let Some((host, inside)) = dir.remote() {
        return fetch_remote(host, &Request::Walk(inside.to_owned()));
    }
    let mut found = Vec::new();
    let mut pending = vec![(dir.path().to_owned(), 0)];
    while let Some((here, depth)) = pending.pop() {
        let dir_error = |source| FileError {
            action: "read directory",
            path: here.clone(),
            source,
        };
        let entries = match fs::read_dir(&here) {
            Ok(entries) => entries,
            // One unreadable directory must not hide the rest.
            Err(error) if depth > 0 => {
                found.push(unreadable(here, &error));
                continue;
            }
            Err(error) => return Err(dir_error(error)),
        };
        for entry in entries {
            let entry = entry.map_err(dir_error)?;
            let kind = entry.file_type().map_err(dir_error)?;
            if kind.is_dir() && depth < MAX_DEPTH {
                pending.push((entry.path(), depth + 1));
            } else if kind.is_file() || kind.is_symlink() {
                let resolved = follow(&entry.path());
                found.extend(read(entry.path(), &resolved));
            }
            if found.len() > MAX_FILES {
                let text =
                    format!("more than {MAX_FILES} files: this is not a certificate directory");
                return Err(dir_error(std::io::Error::other(text)));
            }
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(found)
}

/// Reads one file as [`walk`] does.
///
/// # Errors
/// The file does not exist.
pub fn read_one(path: impl Into<HostPath>) -> Result<WalkedFile, FileError> {
    let path = path.into();
    if let Some((host, inside)) = path.remote() {
        let read = fetch_remote(host, &Request::WalkOne(inside.to_owned()))?.pop();
        return read.ok_or_else(|| path.error("read", rustix::io::Errno::NOENT.into()));
    }
    let path = path.path();
    fs::metadata(path).map_err(|source| FileError {
        action: "read",
        path: path.to_owned(),
        source,
    })?;
    Ok(read(path.to_owned(), path).unwrap_or_else(|| WalkedFile {
        path: path.to_owned(),
        mode: 0,
        uid: 0,
        contents: Err("is not a regular file".to_owned()),
    }))
}

/// A file as an agent sends it. The contents of all files are concatenated in the frame's bytes.
#[derive(Debug, Serialize, Deserialize)]
pub struct FileHeader {
    path: PathBuf,
    mode: u32,
    uid: u32,
    contents: Result<usize, String>,
}

/// Encodes files for the agent's response.
pub(super) fn encode_files(files: &[WalkedFile]) -> (Vec<FileHeader>, Zeroizing<Vec<u8>>) {
    let contents = |file: &WalkedFile| file.contents.as_ref().map_or(0, |bytes| bytes.len());
    let mut all = Zeroizing::new(Vec::with_capacity(files.iter().map(contents).sum()));
    let mut headers = Vec::with_capacity(files.len());
    for file in files {
        let contents = file.contents.as_ref();
        all.extend_from_slice(contents.map_or(&[], |bytes| bytes.as_slice()));
        headers.push(FileHeader {
            path: file.path.clone(),
            mode: file.mode,
            uid: file.uid,
            contents: contents.map(|bytes| bytes.len()).map_err(Clone::clone),
        });
    }
    (headers, all)
}

fn fetch_remote(host: &RemoteHost, request: &Request) -> Result<Vec<WalkedFile>, FileError> {
    let (files, all): (Vec<FileHeader>, _) = host.request(request, &[])?;
    let all = Zeroizing::new(all);
    let mut left = all.as_slice();
    let mut next = |length: usize| {
        let (part, rest) = left.split_at(length.min(left.len()));
        left = rest;
        Zeroizing::new(part.to_vec())
    };
    let file = |file: FileHeader| WalkedFile {
        path: host.shown(&file.path),
        mode: file.mode,
        uid: file.uid,
        contents: file.contents.map(&mut next),
    };
    Ok(files.into_iter().map(file).collect())
}

/// Returns `None` for links to directories, sockets and the like. `resolved` is `path` with its
/// links followed.
fn read(path: PathBuf, resolved: &Path) -> Option<WalkedFile> {
    let metadata = match fs::metadata(resolved) {
        Ok(metadata) if metadata.is_file() => metadata,
        Ok(_) => return None,
        Err(error) => return Some(unreadable(path, &error)),
    };
    let contents = match metadata.len() {
        size if size > MAX_BYTES => {
            Err(format!("it has {size} bytes, expected at most {MAX_BYTES}"))
        }
        size => read_bytes(resolved, size).map_err(|error| error.to_string()),
    };
    Some(WalkedFile {
        mode: metadata.mode() & 0o7777,
        uid: metadata.uid(),
        path,
        contents,
    })
}

/// Reads into a buffer that never grows, so that no part of a key is left behind in freed memory.
fn read_bytes(path: &Path, size: u64) -> std::io::Result<Zeroizing<Vec<u8>>> {
    let capacity = usize::try_from(size).unwrap_or(0) + 1;
    let mut bytes = Zeroizing::new(Vec::with_capacity(capacity));
    fs::File::open(path)?
        .take(MAX_BYTES.min(size))
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn unreadable(path: PathBuf, error: &std::io::Error) -> WalkedFile {
    WalkedFile {
        path,
        mode: 0,
        uid: 0,
        contents: Err(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::files::{ensure_dir, write_atomic};

    #[test]
    fn files_are_found_with_mode_and_contents_through_links_but_not_loops() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        ensure_dir(dir.join("etcd"), 0o700).unwrap();
        write_atomic(dir.join("etcd/ca.crt"), b"ca", 0o644).unwrap();
        write_atomic(dir.join("etcd/ca.key"), b"key", 0o600).unwrap();
        symlink("etcd/ca.crt", dir.join("link.crt")).unwrap();
        symlink("..", dir.join("etcd/circle")).unwrap();
        symlink("nowhere", dir.join("dangling.crt")).unwrap();
        let found: Vec<_> = walk(dir, &Path::to_owned)
            .unwrap()
            .into_iter()
            .map(|file| {
                let path = file.path.strip_prefix(dir).unwrap().display().to_string();
                let contents = file.contents.map(|bytes| bytes.to_vec());
                (path, file.mode, contents.ok())
            })
            .collect();
        assert_eq!(
            found,
            [
                ("dangling.crt".to_owned(), 0, None),
                ("etcd/ca.crt".to_owned(), 0o644, Some(b"ca".to_vec())),
                ("etcd/ca.key".to_owned(), 0o600, Some(b"key".to_vec())),
                ("link.crt".to_owned(), 0o644, Some(b"ca".to_vec())),
            ]
        );
        assert!(walk(dir.join("none"), &Path::to_owned).is_err());
        assert!(read_one(dir.join("none")).is_err());
        assert!(read_one(dir.join("etcd")).unwrap().contents.is_err());
    }
}
