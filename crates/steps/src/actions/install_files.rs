//! Installs programs, units and configuration from packages.

use std::fmt;
use std::path::PathBuf;

use etcdha_formats::packages::PackageFile;
use etcdha_model::{bytes, counted};
use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// Files that belong together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct InstallFiles {
    /// What they are, such as `containerd`.
    pub what: String,
    pub files: Vec<FileToInstall>,
    /// Programs that must answer `--version` afterwards: the host may lack their libraries.
    pub programs: Vec<PathBuf>,
    /// True if the host was a Kubernetes node already.
    pub is_in_use: bool,
}

/// A file of the packages, and what is in its place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FileToInstall {
    pub file: PackageFile,
    /// The SHA-256 and the permission bits of the file that is there now.
    pub replaces: Option<(String, u32)>,
}

impl fmt::Display for InstallFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (files, size) = (counted(self.files.len(), "file"), bytes(self.size()));
        write!(f, "install {}: {files}, {size}", self.what)?;
        match self.files.iter().filter(|it| it.replaces.is_some()).count() {
            0 => Ok(()),
            replaced => write!(f, ", replacing {replaced}"),
        }
    }
}

impl InstallFiles {
    /// The size of all files in bytes.
    pub fn size(&self) -> u64 {
        self.files.iter().map(|it| it.file.size).sum()
    }
}

impl Description for InstallFiles {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
