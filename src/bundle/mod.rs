//! The archive that carries a node's files to it: a tar.gz of `bundle.json` and the files that this lists with their digests.
//!
//! Invariant: the same files give the same bytes. An archive is read in memory, never unpacked, and refused whole for anything
//! but regular files that are just as the list has them.

mod read;
#[cfg(test)]
mod tests;
mod write;

use std::fmt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::model::{NodeName, Sha256, hex};

pub use read::{BundleError, MAX_BYTES};

const API_VERSION: &str = "etcdha.dev/v1";
const KIND: &str = "Bundle";
const INDEX: &str = "bundle.json";

/// A node's share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bundle {
    /// The cluster's name.
    pub cluster: String,
    /// Whose it is.
    pub node: NodeName,
    /// Its files, in the order of writing.
    pub files: Vec<BundleFile>,
    /// The commands that follow on the node.
    pub next: Vec<String>,
}

/// One file. `Debug` does not show what it holds.
#[derive(Clone, PartialEq, Eq)]
pub struct BundleFile {
    /// Its place on the node.
    pub path: PathBuf,
    /// Permission bits.
    pub mode: u32,
    /// True for what starts etcd. It is there to be read, and is written when the cluster lists the member.
    pub is_preview: bool,
    /// What it holds.
    pub contents: Zeroizing<Vec<u8>>,
}

impl fmt::Debug for BundleFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.fmt(f)
    }
}

impl BundleFile {
    /// A file to install.
    pub fn new(path: impl Into<PathBuf>, mode: u32, contents: impl Into<Vec<u8>>) -> Self {
        Self {
            path: path.into(),
            mode,
            is_preview: false,
            contents: Zeroizing::new(contents.into()),
        }
    }

    /// Its digest in hex.
    pub fn sha256(&self) -> String {
        hex(&Sha256::digest(&self.contents))
    }
}

impl Bundle {
    /// The file to install at that place.
    pub fn file(&self, path: &Path) -> Option<&BundleFile> {
        self.files
            .iter()
            .find(|file| file.path == path && !file.is_preview)
    }
}

/// `bundle.json`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Index {
    api_version: String,
    kind: String,
    cluster: String,
    node: NodeName,
    files: Vec<Listed>,
    next: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Listed {
    path: PathBuf,
    mode: u32,
    preview: bool,
    sha256: String,
}

impl Listed {
    /// Its name in the archive.
    fn entry(&self) -> PathBuf {
        let folder = if self.preview { "preview" } else { "files" };
        Path::new(folder).join(self.path.strip_prefix("/").unwrap_or(&self.path))
    }
}
