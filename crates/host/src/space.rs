//! Free space on a file system, and whether it can be written at all.

use std::fs::File;

use rustix::fs::{FallocateFlags, StatVfsMountFlags};
use rustix::io::Errno;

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

/// Reserves space for the first `bytes` of a file, which grows by zeros if it is shorter. If the file
/// system can't do that, the file stays as it is.
///
/// # Errors
/// The file can't be written, or the space is not free.
pub fn allocate(path: impl Into<HostPath>, bytes: u64) -> Result<(), FileError> {
    let request = |path| Request::Allocate(path, bytes);
    path.into().dispatch(request, |path| {
        let allocate = || {
            let file = File::options().write(true).open(path)?;
            match rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes) {
                Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS) => file.sync_all(),
                Err(error) => Err(error.into()),
            }
        };
        allocate().map_err(failed("write", path))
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
