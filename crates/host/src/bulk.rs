//! Copies files of any size to and from a host, in parts.
//!
//! Invariant: as in `files`. An upload gets its name only after its host has verified its digest.
//! What a killed run leaves is removed by the next write to that directory.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::files::{self, FileError, STAGED_MARKER, failed};
use crate::path::HostPath;
use crate::remote::Request;
use crate::{interrupt, program};

/// Bytes per request.
pub const PART_BYTES: usize = 4 << 20;

/// Creates or replaces a file. `progress` gets the length of each part that has arrived.
///
/// # Errors
/// Reading or writing fails, or the contents don't have the digest `sha256`.
pub fn upload(
    mut contents: impl Read,
    path: &HostPath,
    (mode, sha256): (u32, &str),
    progress: &mut dyn FnMut(u64),
) -> Result<(), FileError> {
    let mut send = || {
        let (mut part, mut offset) = (Vec::with_capacity(PART_BYTES), 0);
        loop {
            part.clear();
            let mut next = (&mut contents).take(PART_BYTES as u64);
            let read = interrupt::check().and_then(|()| next.read_to_end(&mut part));
            let length = read.map_err(|error| path.error("read the source of", error))?;
            match path.remote() {
                Some((host, inside)) => {
                    let request = Request::WritePart(inside.to_owned(), offset);
                    host.request::<()>(&request, &part)?;
                }
                None => write_part(path.path(), offset, &part)?,
            }
            offset += length as u64;
            progress(length as u64);
            if length < PART_BYTES {
                let request = |path| Request::CommitParts(path, mode, sha256.to_owned());
                return path.dispatch(request, |path| commit(path, mode, sha256));
            }
        }
    };
    // Most often the disk is full, so the space is needed.
    send().inspect_err(|_| drop(files::remove(path.with_path(partial(path.path())))))
}

fn partial(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default().display();
    path.with_file_name(format!(".{name}{STAGED_MARKER}parts"))
}

/// Writes a part of the file that will be at `path`. The first part truncates it.
pub(crate) fn write_part(path: &Path, offset: u64, bytes: &[u8]) -> Result<(), FileError> {
    let partial = partial(path);
    if offset == 0 {
        files::refuse_special(path)?;
        files::remove(&partial)?;
    }
    let mut options = File::options();
    let options = options.write(true).create_new(offset == 0).mode(0o600);
    let written = options.open(&partial);
    let written = written.and_then(|file| file.write_all_at(bytes, offset));
    written.map_err(failed("write", path))
}

/// Verifies the parts, and renames them into place. May be repeated if its response was lost.
pub(crate) fn commit(path: &Path, mode: u32, sha256: &str) -> Result<(), FileError> {
    let partial = partial(path);
    let found = program::digest(&partial)?;
    if found.is_none() && program::digest(path)?.as_deref() == Some(sha256) {
        return Ok(());
    }
    if found.as_deref() != Some(sha256) {
        let found = found.as_deref().unwrap_or("none");
        let why = format!("what arrived has sha256 {found}, expected {sha256}");
        return Err(failed("write", path)(io::Error::other(why)));
    }
    let sync = |file: File| files::set_mode(&file, mode).and_then(|()| file.sync_all());
    let synced = File::open(&partial).and_then(sync);
    synced.map_err(failed("write", path))?;
    files::rename(&partial, path)
}

/// Reads a file of any host. Each read is a request, so use a buffer of [`PART_BYTES`].
#[derive(Debug)]
pub struct Download {
    path: HostPath,
    offset: u64,
}

impl Download {
    /// Starts at the beginning of the file.
    pub fn of(path: HostPath) -> Self {
        Self { path, offset: 0 }
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let part = files::read_part(&self.path, self.offset, buffer.len());
        let length = part
            .map_err(|error| error.source)?
            .as_slice()
            .read(buffer)?;
        self.offset += length as u64;
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use etcdha_model::{Sha256, hex};

    use super::*;
    use crate::stat;

    #[test]
    fn an_upload_replaces_the_file_only_if_its_digest_is_right() {
        let dir = tempfile::tempdir().unwrap();
        let path = HostPath::from(dir.path().join("kubelet"));
        let contents = vec![7; PART_BYTES + 1];
        let sha256 = hex(&Sha256::digest(&contents));
        files::write_atomic(&path, b"old", 0o644).unwrap();
        let error = upload(&contents[1..], &path, (0o755, &sha256), &mut drop).unwrap_err();
        assert!(error.source.to_string().contains("what arrived"));
        assert_eq!(files::read(&path).unwrap(), b"old");
        assert_eq!(files::list(dir.path()).unwrap(), ["kubelet"]);

        // What a killed run has left.
        write_part(path.path(), 0, &vec![1; 2 * PART_BYTES]).unwrap();
        let mut sent = 0;
        upload(&*contents, &path, (0o755, &sha256), &mut |it| sent += it).unwrap();
        commit(path.path(), 0o755, &sha256).unwrap();
        let found = stat::require(&path).unwrap();
        assert_eq!((found.mode, found.size), (0o755, sent));
        assert_eq!(files::list(dir.path()).unwrap(), ["kubelet"]);
        let mut read = Vec::new();
        Download::of(path).read_to_end(&mut read).unwrap();
        assert!(read == contents);
    }
}
