//! The archive that carries Kubernetes to hosts without a network: a tar.gz of `packages.json`, the
//! files to install below `files/`, and archives of container images in `images/`.
//!
//! Invariant: nothing is extracted by its name in the archive, and memory does not grow with an
//! entry's size. An archive is rejected as a whole unless it matches its index exactly.

mod contents;
mod elf;
mod image;
mod index;
mod read;
#[cfg(test)]
mod tests;
mod write;

use std::fmt::Display;
use std::io;

pub use contents::{Contents, Digesting};
pub use elf::{ELF_HEADER_BYTES, architecture};
pub use image::{image_name, image_names};
pub use index::{Entry, ImageArchive, Index, PackageFile, Place};
pub use read::{looks_like_packages, read};
pub use write::write;

/// The name of the index.
pub const INDEX: &str = "packages.json";

/// Most files and image archives. A host with all CNI plugins has about 40.
pub const MAX_ENTRIES: usize = 512;

/// Why packages can't be used.
#[derive(Debug, thiserror::Error)]
pub enum PackagesError {
    /// The archive is truncated, corrupt or not a tar.gz.
    #[error("it is not a complete tar.gz: {0}")]
    Damaged(io::Error),
    /// An entry is invalid: its name, and why.
    #[error("{0:?} {1}")]
    Entry(String, String),
    /// A program or unit is missing without which no node runs.
    #[error("it has no {0}")]
    Incomplete(&'static str),
    /// It is the other kind of archive that etcdha makes.
    #[error("it is a node's bundle, not an archive of packages")]
    Bundle,
    /// The output can't be written.
    #[error(transparent)]
    Write(io::Error),
}

impl PackagesError {
    /// An error about one entry.
    pub fn entry(name: impl Display, why: impl Into<String>) -> Self {
        Self::Entry(name.to_string(), why.into())
    }
}
