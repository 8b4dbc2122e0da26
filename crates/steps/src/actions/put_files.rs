//! Writes files whose contents only this run has in memory, such as those of a backup.
//!
//! Invariant: the contents may be private keys, so they are in no plan or receipt.

use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_model::{Sha256, hex};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::Description;
use crate::{Reversibility, Transient};

/// Files that the host lacks. An existing file is never replaced.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PutFiles {
    /// What they are, such as `12 files of the backup`.
    pub what: String,
    pub paths: Vec<PathBuf>,
    #[serde(skip)]
    contents: Transient<Vec<FileToPut>>,
}

/// A file of a [`PutFiles`].
#[derive(Clone)]
pub struct FileToPut {
    pub path: PathBuf,
    pub mode: u32,
    pub contents: Zeroizing<Vec<u8>>,
}

impl fmt::Debug for FileToPut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("FileToPut").field(&self.path).finish()
    }
}

impl FileToPut {
    /// The digest that a host reports for a file with these contents.
    pub fn sha256(&self) -> String {
        hex(&Sha256::digest(&self.contents))
    }
}

impl PutFiles {
    pub fn new(what: impl Into<String>, files: Vec<FileToPut>) -> Self {
        Self {
            what: what.into(),
            paths: files.iter().map(|file| file.path.clone()).collect(),
            contents: Transient::new(files),
        }
    }

    /// Returns the files with their contents. A step that was read from a receipt has none.
    pub fn files(&self) -> &[FileToPut] {
        self.contents.get().map_or(&[], Vec::as_slice)
    }
}

impl fmt::Display for PutFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "write {}", self.what)
    }
}

impl Description for PutFiles {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the files are kept")
    }

    fn written(&self) -> Vec<&Path> {
        self.paths.iter().map(PathBuf::as_path).collect()
    }
}
