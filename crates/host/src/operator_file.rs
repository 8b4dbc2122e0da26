//! Reads small files that the operator names: text, and secrets that only their owner may read.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use crate::files::{self, FileError};
use etcdha_model::file_text;
use zeroize::Zeroizing;

const MAX_SECRET_BYTES: u64 = 1 << 20;

/// Why a secret file was not read.
#[derive(Debug, thiserror::Error)]
pub enum SecretFileError {
    /// It can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// Others may read it.
    #[error("{path} can be read by others", path = path.display())]
    TooPermissive {
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
}

/// Reads a text file, as [`file_text`] decodes it.
///
/// # Errors
/// It can't be read.
pub fn read_text(path: &Path) -> Result<String, FileError> {
    Ok(file_text(&Zeroizing::new(files::read(path)?)))
}

/// Reads the text of a file that only its owner may read. It may be a pipe, so that a key from a
/// password manager need not be written to a disk.
pub fn read_secret(path: &Path) -> Result<Zeroizing<String>, SecretFileError> {
    // A command may need a secret several times, and a pipe gives it only once.
    static FROM_PIPES: Mutex<BTreeMap<PathBuf, Zeroizing<String>>> = Mutex::new(BTreeMap::new());
    if !fs::metadata(path).is_ok_and(|found| found.file_type().is_fifo()) {
        return read_opened_secret(path, files::open_regular(path)?);
    }
    let mut known = FROM_PIPES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(text) = known.get(path) {
        return Ok(text.clone());
    }
    let pipe = File::open(path).map_err(|source| FileError {
        action: "open",
        path: path.to_owned(),
        source,
    })?;
    let text = read_opened_secret(path, pipe)?;
    known.insert(path.to_owned(), text.clone());
    Ok(text)
}

fn read_opened_secret(path: &Path, file: File) -> Result<Zeroizing<String>, SecretFileError> {
    let failed = |source| FileError {
        action: "read",
        path: path.to_owned(),
        source,
    };
    let mode = file.metadata().map_err(failed)?.mode() & 0o7777;
    if mode & 0o077 != 0 {
        let path = path.to_owned();
        return Err(SecretFileError::TooPermissive { path, mode });
    }
    let mut bytes = Zeroizing::new(Vec::new());
    file.take(MAX_SECRET_BYTES + 1)
        .read_to_end(&mut bytes)
        .map_err(failed)?;
    if bytes.len() as u64 > MAX_SECRET_BYTES {
        let why = "it is larger than 1 MiB, so it holds no key or credentials";
        return Err(failed(std::io::Error::other(why)).into());
    }
    Ok(Zeroizing::new(file_text(&bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_from_a_pipe_can_be_used_twice() {
        use std::io::Write;
        use std::os::fd::AsRawFd;

        let (reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(b"hush").unwrap();
        let path = PathBuf::from(format!("/dev/fd/{}", reader.as_raw_fd()));
        drop(writer);
        for _ in 0..2 {
            assert_eq!(read_secret(&path).unwrap().as_str(), "hush");
        }
    }

    #[test]
    fn a_huge_file_is_not_read_as_a_secret() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(8 << 30).unwrap();
        let error = format!("{:?}", read_secret(file.path()).unwrap_err());
        assert!(error.contains("larger than 1 MiB"), "{error}");
    }
}
