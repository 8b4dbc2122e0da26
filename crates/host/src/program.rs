//! Programs on a host: compared, copied and asked there, so that no bytes cross the connection.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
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
        let read = || {
            let (mut file, mut digest) = (File::open(path)?, Sha256::default());
            let mut buffer = vec![0; 256 << 10];
            loop {
                match file.read(&mut buffer)? {
                    0 => return io::Result::Ok(hex(&digest.finish())),
                    length => digest.update(&buffer[..length]),
                }
            }
        };
        match read() {
            Ok(digest) => Ok(Some(digest)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(failed("read", path)(error)),
        }
    })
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
