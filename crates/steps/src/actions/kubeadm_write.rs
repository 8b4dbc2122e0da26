//! Has kubeadm write a certificate, a kubeconfig or a manifest that a master has lost.

use std::fmt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{InitFiles, Reversibility, Transient};

/// Phases of `kubeadm init` that write one file, or a certificate with its key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KubeadmWrite {
    /// The phases, such as `certs apiserver`.
    pub phases: Vec<String>,
    /// The file that they write.
    pub path: PathBuf,
    /// Its key, if it is a certificate.
    pub key: Option<PathBuf>,
    /// kubeadm's configuration and patches.
    #[serde(skip)]
    pub files: Transient<InitFiles>,
}

impl fmt::Display for KubeadmWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.path.file_name().unwrap_or_default();
        write!(f, "kubeadm: write {}", name.display())
    }
}

impl Description for KubeadmWrite {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the file is kept")
    }

    fn written(&self) -> Vec<&Path> {
        let paths = [&self.path].into_iter().chain(&self.key);
        paths.map(PathBuf::as_path).collect()
    }
}
