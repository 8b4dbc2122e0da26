//! Temporary files private to this run, such as a snapshot that is being encoded or decoded.
//!
//! Invariant: the file has no name, so the kernel removes it however the run ends. Its mode is 0600
//! from the first byte.

use std::fs::{File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::files::{self, FileError, failed};

/// The place for large temporary files (file-hierarchy(7)); `/tmp` is in memory on many hosts.
const VAR_TMP: &str = "/var/tmp";

/// Creates an unnamed file in a directory.
///
/// # Errors
/// The directory does not exist or is not writable.
pub fn unnamed(directory: &Path) -> Result<File, FileError> {
    let file = tempfile::tempfile_in(directory).map_err(failed("make a file in", directory))?;
    // Its initial mode depends on the umask, and anyone who may inspect this process could open it.
    file.set_permissions(Permissions::from_mode(0o600))
        .map_err(failed("make a file in", directory))?;
    Ok(file)
}

/// Chooses the directory for temporary files: `named`, else `$TMPDIR`, else `/var/tmp`, else the
/// directory of `file`.
///
/// # Errors
/// `named` does not exist.
pub fn directory(named: Option<&Path>, file: &Path) -> Result<PathBuf, FileError> {
    if let Some(named) = named {
        files::require_dir(named)?;
        return Ok(named.to_owned());
    }
    let tmpdir = std::env::var_os("TMPDIR").map(PathBuf::from);
    let candidates = tmpdir.into_iter().chain([PathBuf::from(VAR_TMP)]);
    let mut candidates =
        candidates.filter(|directory| directory.is_absolute() && directory.is_dir());
    Ok(candidates.next().unwrap_or_else(|| match file.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
        _ => PathBuf::from("."),
    }))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn the_file_is_unnamed_and_private() {
        let dir = tempfile::tempdir().unwrap();
        let file = unnamed(dir.path()).unwrap();
        assert!(files::list(dir.path()).unwrap().is_empty());
        let metadata = file.metadata().unwrap();
        assert_eq!(metadata.permissions().mode() & 0o777, 0o600);
        assert_eq!(metadata.nlink(), 0);
    }

    #[test]
    fn an_explicit_directory_must_exist() {
        let dir = tempfile::tempdir().unwrap();
        let found = directory(Some(dir.path()), Path::new("x")).unwrap();
        assert_eq!(found, dir.path());
        assert!(directory(Some(&dir.path().join("none")), Path::new("x")).is_err());
    }
}
