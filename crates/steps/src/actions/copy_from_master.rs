//! Copies the files that all masters, or all etcd members, share to a new one.

use std::fmt;
use std::path::PathBuf;

use etcdha_model::NodeName;
use serde::{Deserialize, Serialize};

use super::Description;
use super::display::counted;
use crate::Reversibility;

/// The files, which the new master lacks. Their contents never reach this machine unencrypted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyFromMaster {
    /// The master that has them.
    pub from: NodeName,
    /// Their paths on both hosts.
    pub paths: Vec<PathBuf>,
    /// Directories that the pods mount and that must exist, even if they are empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub directories: Vec<PathBuf>,
}

impl CopyFromMaster {
    /// The name of the file that is in each of the directories until all files are copied.
    pub const UNFINISHED: &str = ".etcdha-copying";
}

impl fmt::Display for CopyFromMaster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let files = counted(self.paths.len(), "shared file");
        write!(f, "copy {files} from {}", self.from)
    }
}

impl Description for CopyFromMaster {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
