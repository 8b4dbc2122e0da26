//! A temporary directory for one run. It is removed when the run ends, or by the next run after a
//! kill.
//!
//! Invariant: it has mode 0700 and belongs to this user. It is marked and locked like the
//! directories of [`super::staged_dir`], but never committed.

use std::path::{Path, PathBuf};

use super::files::FileError;
use super::staged_dir::{self, Leftover, StagedDir};

/// The temporary directory of one run.
#[derive(Debug)]
pub struct ScratchDir {
    staged: StagedDir,
}

impl ScratchDir {
    /// Creates one in `parent`, with `name` as the prefix of its name.
    ///
    /// # Errors
    /// The directory can't be created.
    pub fn begin(parent: &Path, name: &str) -> Result<Self, FileError> {
        let staged = StagedDir::begin_in(parent, name, parent.join(name))?;
        Ok(Self { staged })
    }

    /// Where the run may write.
    pub fn path(&self) -> PathBuf {
        self.staged.contents()
    }

    /// Removes the directory. Dropping it does so too, but ignores errors.
    ///
    /// # Errors
    /// Some of it could not be removed.
    pub fn remove(self) -> Result<(), FileError> {
        let outer = self.staged.outer().to_owned();
        drop(self);
        match std::fs::symlink_metadata(&outer) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            Ok(_) => Err(FileError {
                action: "remove",
                path: outer,
                source: std::io::Error::other("something in it could not be removed"),
            }),
            Err(source) => Err(FileError {
                action: "remove",
                path: outer,
                source,
            }),
        }
    }
}

/// Returns the directories that this user's dead runs have left in `parent`.
pub fn leftovers(parent: &Path, name: &str) -> Vec<Leftover> {
    staged_dir::leftovers_in(parent, name)
}

/// True if the path is on an in-memory file system.
///
/// # Errors
/// statfs(2) fails.
pub fn is_in_memory(path: &Path) -> Result<bool, FileError> {
    /// `TMPFS_MAGIC` and `RAMFS_MAGIC` of `linux/magic.h`.
    const IN_MEMORY: [u32; 2] = [0x0102_1994, 0x8584_58f6];
    let stat = rustix::fs::statfs(path).map_err(|error| FileError {
        action: "ask for the file system of",
        path: path.to_owned(),
        source: error.into(),
    })?;
    // The type's width depends on the architecture; the magic numbers have 32 bits.
    Ok(IN_MEMORY
        .iter()
        .any(|magic| i128::from(stat.f_type) & 0xffff_ffff == i128::from(*magic)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files;

    #[test]
    fn it_is_removed_and_an_existing_directory_of_its_name_is_not_used() {
        let dir = tempfile::tempdir().unwrap();
        // It may belong to someone else.
        std::fs::create_dir(dir.path().join("drill")).unwrap();
        let scratch = ScratchDir::begin(dir.path(), "drill").unwrap();
        assert_eq!(scratch.path().parent().unwrap().parent(), Some(dir.path()));
        assert!(leftovers(dir.path(), "drill").is_empty(), "it lives");
        scratch.remove().unwrap();
        assert_eq!(files::list(dir.path()).unwrap(), ["drill"]);
        assert!(files::list(dir.path().join("drill")).unwrap().is_empty());
    }

    #[test]
    fn proc_is_not_in_memory_and_a_missing_path_fails() {
        assert!(!is_in_memory(Path::new("/proc")).unwrap());
        assert!(is_in_memory(Path::new("/nowhere")).is_err());
    }
}
