//! A file that is written in parts and gets its name only when it is complete.
//!
//! Invariant: as in `files`. Until [`StagedFile::commit_new`] the bytes are in a temporary
//! file in the same directory, which is removed on drop, or by a later sweep after a kill.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use super::files::{self, FileError, failed};

/// Writeback is started after this many bytes, so that the final sync has less to wait for.
const WRITE_BEHIND: u64 = 32 << 20;

/// A temporary file that will be renamed into place.
#[derive(Debug)]
pub struct StagedFile {
    staged: tempfile::NamedTempFile,
    path: PathBuf,
    written: u64,
    written_back: u64,
}

impl StagedFile {
    /// Starts a file that will be at `path`, with `mode` from the first byte.
    ///
    /// # Errors
    /// The directory does not exist or is not writable.
    pub fn begin(path: &Path, mode: u32) -> Result<Self, FileError> {
        Ok(Self {
            staged: files::stage_empty(path, mode)?,
            path: path.to_owned(),
            written: 0,
            written_back: 0,
        })
    }

    /// Changes the final path to another one in the same directory.
    #[must_use]
    pub fn with_path(mut self, path: &Path) -> Self {
        path.clone_into(&mut self.path);
        self
    }

    /// The path of the temporary file.
    #[cfg(test)]
    fn staged_path(&self) -> &Path {
        self.staged.path()
    }

    /// The file, to be read back.
    pub(crate) fn file(&self) -> &File {
        self.staged.as_file()
    }

    /// Makes the contents durable.
    ///
    /// # Errors
    /// The disk is full or fails.
    pub fn sync(&self) -> Result<(), FileError> {
        let synced = self.staged.as_file().sync_all();
        synced.map_err(failed("write", &self.path))
    }

    /// Renames the file into place and syncs the directory. Never replaces a file.
    ///
    /// # Errors
    /// The path exists, or the directory is not writable.
    pub fn commit_new(self) -> Result<(), FileError> {
        let persisted = self.staged.persist_noclobber(&self.path);
        persisted.map_err(|error| failed("create", &self.path)(error.error))?;
        files::sync_parent(&self.path)
    }
}

impl io::Write for StagedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.staged.as_file_mut().write(bytes)?;
        self.written += count as u64;
        if self.written - self.written_back >= WRITE_BEHIND {
            // For dirty pages, POSIX_FADV_DONTNEED starts writeback and keeps them cached
            // (`posix_fadvise(2)`). It is only a hint: without it the final sync does all the work.
            let _ = rustix::fs::fadvise(
                self.staged.as_file(),
                self.written_back,
                std::num::NonZeroU64::new(self.written - self.written_back),
                rustix::fs::Advice::DontNeed,
            );
            self.written_back = self.written;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A temporary file that is either renamed into place, or discarded on drop because its contents
/// are stored in another form or elsewhere.
#[derive(Debug)]
pub enum Spool {
    /// It will be renamed into place.
    Named(StagedFile),
    /// It is discarded on drop.
    Unnamed(File),
}

impl Spool {
    /// The file, to be read back.
    pub fn file(&self) -> &File {
        match self {
            Self::Named(staged) => staged.file(),
            Self::Unnamed(file) => file,
        }
    }

    /// Returns another handle to the file, which can outlive the spool.
    ///
    /// # Errors
    /// There are too many open files.
    pub fn handle(&self) -> Result<File, FileError> {
        let handle = self.file().try_clone();
        handle.map_err(failed("open again", Path::new("the file that is written")))
    }

    /// Makes the contents durable, if the file will be renamed into place.
    ///
    /// # Errors
    /// As [`StagedFile::sync`].
    pub fn sync(&self) -> Result<(), FileError> {
        match self {
            Self::Named(staged) => staged.sync(),
            Self::Unnamed(_) => Ok(()),
        }
    }
}

impl io::Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Named(staged) => staged.write(bytes),
            Self::Unnamed(file) => file.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_file_appears_only_when_it_is_complete() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("backup.db");
        let mut staged = StagedFile::begin(&path, 0o600).unwrap();
        staged.write_all(b"one").unwrap();
        assert!(!path.exists());
        let mode = fs::metadata(staged.staged_path()).unwrap().permissions();
        assert_eq!(mode.mode() & 0o7777, 0o600);
        staged.sync().unwrap();
        staged.commit_new().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"one");
        assert_eq!(files::list(dir.path()).unwrap(), ["backup.db"]);
    }

    #[test]
    fn a_dropped_file_leaves_nothing_and_an_existing_one_stays() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("backup.db");
        drop(StagedFile::begin(&path, 0o600).unwrap());
        assert!(files::list(dir.path()).unwrap().is_empty());
        let staged = StagedFile::begin(&path, 0o600).unwrap();
        files::write_new(&path, b"another's", 0o600).unwrap();
        assert!(staged.commit_new().is_err());
        assert_eq!(fs::read(&path).unwrap(), b"another's");
        assert_eq!(files::list(dir.path()).unwrap(), ["backup.db"]);
    }
}
