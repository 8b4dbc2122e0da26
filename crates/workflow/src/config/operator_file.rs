//! Reads small files that the operator names: text, and secrets that only their owner may read.

use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use zeroize::Zeroizing;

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

/// Reads a text file.
///
/// # Errors
/// It can't be read, or is not UTF-8.
pub fn read_text(path: &Path) -> Result<String, FileError> {
    let text = String::from_utf8(files::read(path)?);
    text.map_err(|_| FileError {
        action: "read",
        path: path.to_owned(),
        source: std::io::ErrorKind::InvalidData.into(),
    })
}

/// Reads the text of a file that only its owner may read.
pub fn read_secret(path: &Path) -> Result<Zeroizing<String>, SecretFileError> {
    let failed = |source| FileError {
        action: "read",
        path: path.to_owned(),
        source,
    };
    let mut file = files::open_regular(path)?;
    let mode = file.metadata().map_err(failed)?.mode() & 0o7777;
    if mode & 0o077 != 0 {
        let path = path.to_owned();
        return Err(SecretFileError::TooPermissive { path, mode });
    }
    let mut text = Zeroizing::new(String::new());
    file.read_to_string(&mut text).map_err(failed)?;
    Ok(text)
}
