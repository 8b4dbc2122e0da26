//! Free space on a file system, and whether it can be written at all.

use rustix::fs::StatVfsMountFlags;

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

/// True if the file system of `path`, which must exist, is mounted read-only.
pub(crate) fn is_read_only(path: impl Into<HostPath>) -> Result<bool, FileError> {
    path.into().dispatch(Request::IsReadOnly, |path| {
        let stat = rustix::fs::statvfs(path)
            .map_err(|error| failed("inspect the file system of", path)(error.into()))?;
        Ok(stat.f_flag.contains(StatVfsMountFlags::RDONLY))
    })
}
