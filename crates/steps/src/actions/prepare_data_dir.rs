//! Creates the data directory of a member that is about to join.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::{JoinTarget, Reversibility};

/// The data directory to create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrepareDataDir {
    /// The directory, mode 0700.
    pub path: PathBuf,
    /// The member it is for.
    pub member: JoinTarget,
    /// The separate directory in which etcd is going to create its log.
    #[serde(default, rename = "walDir", skip_serializing_if = "Option::is_none")]
    pub wal_dir: Option<PathBuf>,
}

impl fmt::Display for PrepareDataDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "prepare data directory {}", self.path.display())
    }
}

impl Description for PrepareDataDir {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }
}
