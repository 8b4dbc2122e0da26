//! Replaces kubeadm, the kubelet or kubectl by another release that the host has already got. It restarts
//! nothing.

use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_model::KubernetesVersion;
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::file_name;
use crate::{PackageManager, Reversibility};

/// The program. A copy of the old one stays beside it until [`RemoveSparePrograms`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstallRelease {
    pub path: PathBuf,
    pub release: KubernetesVersion,
    /// Without one, the new program is at [`InstallRelease::staged`].
    pub manager: Option<PackageManager>,
}

impl InstallRelease {
    /// The programs that an upgrade replaces.
    pub const PROGRAMS: [&str; 3] = ["kubeadm", "kubelet", "kubectl"];

    /// Where the successor of the program at `path` waits. Other directories may be mounted `noexec`.
    pub fn staged(path: &Path) -> PathBuf {
        path.with_file_name(format!(".{}.etcdha-new", file_name(path)))
    }

    /// Where its predecessor is kept.
    pub fn previous(path: &Path) -> PathBuf {
        path.with_file_name(format!(".{}.etcdha-old", file_name(path)))
    }

    /// Only a node's kubelet has to go back if the upgrade fails.
    pub fn is_kubelet(&self) -> bool {
        self.path.ends_with("kubelet")
    }
}

impl fmt::Display for InstallRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(manager) = self.manager {
            write!(f, "{}: ", manager.program())?;
        }
        write!(f, "install {} {}", file_name(&self.path), self.release)
    }
}

impl Description for InstallRelease {
    fn reversibility(&self) -> Reversibility {
        match self.manager {
            _ if !self.is_kubelet() => Reversibility::Leaves("the new kubeadm and kubectl stay"),
            Some(_) => Reversibility::Leaves("the old kubelet runs, in the new one's package"),
            None => Reversibility::Exact,
        }
    }
}

/// Removes what an upgrade has kept beside these programs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveSparePrograms {
    pub paths: Vec<PathBuf>,
}

impl fmt::Display for RemoveSparePrograms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("remove the old programs")
    }
}

impl Description for RemoveSparePrograms {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }
}
