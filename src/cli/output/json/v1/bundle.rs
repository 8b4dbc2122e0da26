//! `etcdha bundle`.

use serde::Serialize;

/// The bundles that were created.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BundleList {
    /// One for each node.
    pub bundles: Vec<Bundle>,
}

/// A bundle.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
#[cfg_attr(test, derive(schemars::JsonSchema))]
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

/// An archive of programs, units and images.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Packages {
    /// Its file.
    pub file: String,
    /// SHA-256 of the file; null in a dry run.
    pub sha256: Option<String>,
    /// The release of Kubernetes.
    pub kubernetes: String,
    /// The processor that the programs run on.
    pub architecture: String,
    /// The files to install.
    pub files: Vec<PackageFile>,
    /// The images to import.
    pub images: Vec<ImageArchive>,
}

/// A program, a unit or a configuration file.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PackageFile {
    /// Its path on a node.
    pub path: String,
    /// Permission bits, octal.
    pub mode: String,
    /// Its size in bytes.
    pub size: u64,
    /// Its digest.
    pub sha256: String,
}

/// An archive of container images.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ImageArchive {
    /// The names of its images.
    pub names: Vec<String>,
    /// Its size in bytes.
    pub size: u64,
    /// Its digest.
    pub sha256: String,
}
