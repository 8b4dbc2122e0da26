//! A file with preallocated space, which can be rewritten after the file system has filled up.
//!
//! Invariant: readers only ever see complete contents. Two files of the same size take turns: the
//! spare one is overwritten and synced, and then the two exchange names. Their blocks are already
//! allocated, so this needs no free space. The contents are padded with spaces.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use super::files::{self, FileError, failed};

/// Bytes of padding per write.
const CHUNK: usize = 64 * 1024;

/// A file and its reserved space.
#[derive(Debug)]
pub struct ReservedFile {
    path: PathBuf,
    spare_path: PathBuf,
    size: usize,
    // Both are locked, so that a sweep takes neither for a leftover.
    current: File,
    spare: File,
}

impl ReservedFile {
    /// Writes `contents`, and reserves space for up to `size` bytes.
    ///
    /// # Errors
    /// There is not enough space. Nothing is left behind then.
    pub fn create(path: &Path, contents: &[u8], size: usize, mode: u32) -> Result<Self, FileError> {
        let size = size.max(contents.len());
        let spare = files::stage_empty(path, mode)?;
        fill(spare.as_file(), b"", size).map_err(failed("reserve space for", path))?;
        let current = files::stage_empty(path, mode)?;
        fill(current.as_file(), contents, size).map_err(failed("reserve space for", path))?;
        let current = current
            .persist(path)
            .map_err(|error| failed("write", path)(error.error))?;
        let (spare, spare_path) = spare
            .keep()
            .map_err(|error| failed("reserve space for", path)(error.error))?;
        files::sync_parent(path)?;
        Ok(Self {
            path: path.to_owned(),
            spare_path,
            size,
            current,
            spare,
        })
    }

    /// Replaces the contents.
    ///
    /// # Errors
    /// They exceed the reserved size, or the file system fails. The old contents are intact then.
    pub fn write(&mut self, contents: &[u8]) -> Result<(), FileError> {
        let fail = |source| failed("write", &self.path)(source);
        if contents.len() > self.size {
            return Err(fail(std::io::ErrorKind::FileTooLarge.into()));
        }
        fill(&self.spare, contents, self.size).map_err(fail)?;
        let exchange = RenameFlags::EXCHANGE;
        match renameat_with(CWD, &self.spare_path, CWD, &self.path, exchange) {
            // Network file systems (NFS, sshfs) don't support rename flags.
            Err(Errno::INVAL | Errno::NOSYS) => exchange_by_link(&self.spare_path, &self.path),
            renamed => renamed.map_err(std::io::Error::from),
        }
        .map_err(fail)?;
        std::mem::swap(&mut self.current, &mut self.spare);
        files::sync_parent(&self.path)
    }

    /// Releases the reserved space. If a run ends without this, the next run that writes here
    /// sweeps the spare file, which frees space when there may be no other.
    pub fn release(self) {
        let _ = fs::remove_file(&self.spare_path);
    }
}

/// Exchanges the names of two files. `path` exists throughout, and a temporary hard link keeps its
/// blocks allocated.
fn exchange_by_link(spare: &Path, path: &Path) -> std::io::Result<()> {
    let mut aside = spare.as_os_str().to_owned();
    aside.push("x");
    let aside = Path::new(&aside);
    let _ = fs::remove_file(aside);
    fs::hard_link(path, aside)?;
    fs::rename(spare, path)?;
    fs::rename(aside, spare)
}

/// Writes `contents` at offset 0, padded with spaces up to `size`.
fn fill(file: &File, contents: &[u8], size: usize) -> std::io::Result<()> {
    file.write_all_at(contents, 0)?;
    let padding = [b' '; CHUNK];
    let mut written = contents.len();
    while written < size {
        let more = CHUNK.min(size - written);
        file.write_all_at(&padding[..more], written as u64)?;
        written += more;
    }
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_exchanged_without_rename_flags_too() {
        let dir = tempfile::tempdir().unwrap();
        let [spare, path] = ["spare", "path"].map(|name| dir.path().join(name));
        for _ in 0..2 {
            files::write_atomic(&spare, b"new", 0o600).unwrap();
            files::write_atomic(&path, b"old", 0o600).unwrap();
            exchange_by_link(&spare, &path).unwrap();
            let found = [&path, &spare].map(|it| fs::read_to_string(it).unwrap());
            assert_eq!(found, ["new", "old"]);
        }
        assert_eq!(files::list(dir.path()).unwrap(), ["path", "spare"]);
    }

    #[test]
    fn contents_grow_within_the_reserved_space_and_leave_no_spare_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("run.json");
        let mut file = ReservedFile::create(&path, b"1", 100_000, 0o600).unwrap();
        let blocks =
            |path: &Path| std::os::unix::fs::MetadataExt::blocks(&path.metadata().unwrap());
        let spare = file.spare_path.clone();
        assert!(blocks(&spare) * 512 >= 100_000, "there is room by now");
        // Both files are written twice, the second time with shorter contents.
        for text in ["7777777", "666666", "22", "333"] {
            file.write(text.as_bytes()).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap().trim_end(), text);
            assert!(blocks(&path) * 512 >= 100_000, "its blocks are written");
            let mode = std::os::unix::fs::MetadataExt::mode(&path.metadata().unwrap());
            assert_eq!(mode & 0o777, 0o600, "both files take turns");
            files::sweep(dir.path());
        }
        assert!(file.write(&[b'x'; 100_001]).is_err());
        assert_eq!(fs::read_to_string(&path).unwrap().trim_end(), "333");
        drop(file);
        let left = files::list(dir.path()).unwrap();
        assert!(
            left.len() == 2 && left[0].starts_with(".run.json"),
            "{left:?}"
        );
        let file = ReservedFile::create(&path, b"1", 10, 0o600).unwrap();
        file.release();
        std::thread::sleep(std::time::Duration::from_millis(150));
        files::sweep(dir.path());
        assert_eq!(files::list(dir.path()).unwrap(), ["run.json"]);
    }
}
