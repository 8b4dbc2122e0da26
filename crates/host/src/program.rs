//! Programs on a host: compared, copied and asked there, so that no bytes cross the connection.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::MetadataExt;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use etcdha_model::{Sha256, hex};

use super::files::{self, FileError, failed};
use super::path::HostPath;
use super::remote::Request;
use super::{process, trust};

/// The running etcdha. On a host with `ssh:` that is the copy which serves the connection, so it
/// is known to run on that host's processor.
pub const RUNNING: &str = "/proc/self/exe";

/// Longest wait for the answer to `--version`.
const VERSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The size from which a file's digest is remembered, in bytes.
const LARGE_FILE: u64 = 1 << 20;

/// Returns what a program prints for `--version`, or `None` if it is not safe to run.
///
/// A script may ignore its arguments and start a server. A file that a service's user can write
/// must not run as root.
///
/// # Errors
/// The program can't be read or started.
pub fn version(path: impl Into<HostPath>) -> Result<Option<String>, FileError> {
    path.into().dispatch(Request::Version, |path| {
        if files::read_part(path, 0, 4)? != b"\x7fELF" || trust::ensure_trusted(path).is_err() {
            return Ok(None);
        }
        let output = process::run_captured(path, &["--version"], VERSION_TIMEOUT)?;
        Ok(Some(output.text))
    })
}

/// Returns the SHA-256 of a file of any size, or `None` if there is no such file.
///
/// # Errors
/// The file can't be read.
pub fn digest(path: impl Into<HostPath>) -> Result<Option<String>, FileError> {
    path.into().dispatch(Request::Digest, |path| {
        match File::open(path).and_then(remembered_digest) {
            Ok(digest) => Ok(Some(digest)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(failed("read", path)(error)),
        }
    })
}

/// Hashes a file, unless it is a large one that has not changed since the last call. Each phase of a
/// run compares the same programs again.
fn remembered_digest(mut file: File) -> io::Result<String> {
    /// A file's device, inode, size, and the time of its last change, which only the kernel sets.
    type Version = (u64, u64, u64, i64, i64);
    static DIGESTS: Mutex<BTreeMap<Version, String>> = Mutex::new(BTreeMap::new());
    let digests = || DIGESTS.lock().unwrap_or_else(PoisonError::into_inner);
    let found = file.metadata()?;
    let version = (
        found.dev(),
        found.ino(),
        found.len(),
        found.ctime(),
        found.ctime_nsec(),
    );
    if let Some(digest) = digests().get(&version) {
        return Ok(digest.clone());
    }
    // That time is coarse, so a file that has just changed could change again unnoticed.
    let is_settled = jiff::Timestamp::now().as_second() > found.ctime().saturating_add(1);
    let mut digest = Sha256::default();
    let mut buffer = vec![0; 256 << 10];
    while let length @ 1.. = file.read(&mut buffer)? {
        digest.update(&buffer[..length]);
    }
    let digest = hex(&digest.finish());
    if is_settled && found.len() >= LARGE_FILE {
        digests().insert(version, digest.clone());
    }
    Ok(digest)
}

/// Copies a program within one host, atomically. Processes of the replaced one keep running.
///
/// # Errors
/// The source can't be read, or the copy can't be written.
pub fn copy(from: impl Into<HostPath>, to: impl Into<HostPath>) -> Result<(), FileError> {
    copy_with_mode(from, to, 0o755)
}

/// As [`copy`], for a file with these permission bits.
///
/// # Errors
/// As there.
pub fn copy_with_mode(
    from: impl Into<HostPath>,
    to: impl Into<HostPath>,
    mode: u32,
) -> Result<(), FileError> {
    let request = |from, to| Request::CopyProgram(from, to, mode);
    from.into().dispatch_with(&to.into(), request, |from, to| {
        let mut source = File::open(from).map_err(failed("read", from))?;
        let mut staged = files::stage_empty(to, mode)?;
        io::copy(&mut source, staged.as_file_mut()).map_err(failed("write", to))?;
        staged.as_file().sync_all().map_err(failed("write", to))?;
        // Closed at once: a program that is open for writing can't be started.
        let persisted = staged.persist(to).map(drop);
        persisted.map_err(|error| failed("write", to)(error.error))?;
        files::sync_parent(to)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_file_that_changes_gets_a_new_digest() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("program");
        let digest_with = |byte: u8| {
            // This writes in place, so that the inode stays the same.
            let mut file = File::options()
                .create(true)
                .append(true)
                .open(&path)
                .unwrap();
            file.set_len(0).unwrap();
            io::Write::write_all(&mut file, &vec![byte; 2 << 20]).unwrap();
            digest(&path).unwrap().unwrap()
        };
        let first = digest_with(1);
        // Only now is the digest remembered.
        std::thread::sleep(Duration::from_secs(2));
        assert_eq!(digest(&path).unwrap().unwrap(), first);
        assert_ne!(digest_with(2), first);
        assert_eq!(digest_with(1), first);
    }
}
