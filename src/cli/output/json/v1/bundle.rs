//! `etcdha bundle`.

use serde::Serialize;

/// The bundles that were created.
#[derive(Debug, Serialize)]
pub struct BundleList {
    /// One for each node.
    pub bundles: Vec<Bundle>,
}

/// A bundle.
#[derive(Debug, Serialize)]
pub struct Bundle {
    /// Its file.
    pub file: String,
    /// SHA-256 of the file; null in a dry run.
    pub sha256: Option<String>,
    /// The cluster's name.
    pub cluster: String,
    /// The node that it is for.
    pub node: String,
    /// The files in it.
    pub files: Vec<BundleFile>,
    /// The commands to run next on the node.
    pub next: Vec<String>,
}

/// A file in a bundle.
#[derive(Debug, Serialize)]
pub struct BundleFile {
    /// Its path on the node.
    pub path: String,
    /// Permission bits, octal.
    pub mode: String,
    /// Its digest.
    pub sha256: String,
    /// True if `member add` writes it, not `bundle apply`.
    pub preview: bool,
}
