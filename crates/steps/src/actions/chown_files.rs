//! Changes ownership so that the user that runs etcd can read its keys and owns its data.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// The files to chown to the user that runs etcd. Paths are those on the node, below its root.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ChownFiles {
    /// The user's name, for display.
    pub user: String,
    /// Its UID on the node.
    pub uid: u32,
    /// Its GID on the node.
    pub gid: u32,
    /// Keys, certificates and the data directory, which the user will own and may read.
    pub owned: Vec<PathBuf>,
    /// Directories that its group may enter and list (mode 0750); their owner stays.
    pub entered: Vec<PathBuf>,
}

impl fmt::Display for ChownFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "give keys and data to {}", self.user)
    }
}

impl Description for ChownFiles {
    fn reversibility(&self) -> Reversibility {
        // Leftover permissions are harmless once the files are gone.
        Reversibility::Leaves("owners are kept")
    }
}
