//! Free space on a file system.

use std::path::Path;

use super::files::{FileError, failed};
use super::remote::{self, Request};

/// Returns the bytes available to an ordinary user on the file system of `path`, which must exist.
///
/// # Errors
/// statvfs(3) fails.
pub fn free_bytes(path: &Path) -> Result<u64, FileError> {
    if let Some(response) = remote::call(path, Request::FreeBytes) {
        return response;
    }
    let stat = rustix::fs::statvfs(path)
        .map_err(|error| failed("ask for free space of", path)(error.into()))?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}
