//! Free space on a file system.

use super::files::{FileError, failed};
use super::path::HostPath;
use super::remote::Request;

/// Returns the bytes available to an ordinary user on the file system of `path`, which must exist.
///
/// # Errors
/// statvfs(3) fails.
pub fn free_bytes(path: impl Into<HostPath>) -> Result<u64, FileError> {
    path.into().dispatch(Request::FreeBytes, |path| {
        let stat = rustix::fs::statvfs(path)
            .map_err(|error| failed("ask for free space of", path)(error.into()))?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    })
}
