//! `etcdha bundle`.

use serde::Serialize;

/// Bundles that were made.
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
    /// SHA-256 of that; null in a dry run.
    pub sha256: Option<String>,
    /// The cluster's name.
    pub cluster: String,
    /// Whose it is.
    pub node: String,
    /// What it holds.
    pub files: Vec<BundleFile>,
    /// The commands that follow on the node.
    pub next: Vec<String>,
}

/// A file in a bundle.
#[derive(Debug, Serialize)]
pub struct BundleFile {
    /// Its place on the node.
    pub path: String,
    /// Permission bits, octal.
    pub mode: String,
    /// Its digest.
    pub sha256: String,
    /// True where `member add` writes it, not `bundle apply`.
    pub preview: bool,
}
