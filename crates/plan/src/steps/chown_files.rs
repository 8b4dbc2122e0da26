//! Changes ownership so that the user that runs etcd can read its keys and owns its data.

use std::fmt;
use std::path::PathBuf;

use etcdha_host::{files, stat};
use serde::{Deserialize, Serialize};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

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

impl Operation for ChownFiles {
    fn reversibility(&self) -> Reversibility {
        // Leftover permissions are harmless once the files are gone.
        Reversibility::Leaves("owners are kept")
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        for path in &self.entered {
            let local = node.path(path);
            // Other programs may depend on a directory that is open to all, such as /etc/ssl.
            if stat::require(&local)?.mode & 0o001 != 0 {
                continue;
            }
            files::chown(&local, None, Some(self.gid))?;
            files::change_mode(&local, GROUP_DIR_MODE)?;
        }
        // Files that already have the right owner are unaffected.
        for path in &self.owned {
            // A data directory may be a link to another disk.
            let target = node.path(&node.follow(path)?);
            let local = if stat::is_dir(&target)? {
                target
            } else {
                node.path(path)
            };
            files::chown(&local, Some(self.uid), Some(self.gid))?;
            let found = stat::require(&local)?;
            let needed = if found.kind == stat::FileKind::Dir {
                0o700
            } else {
                0o400
            };
            if found.mode & needed != needed {
                files::change_mode(&local, found.mode | needed | 0o200)?;
            }
        }
        Ok(Outcome::Plain)
    }
}

/// Mode of directories that etcd's group may enter.
const GROUP_DIR_MODE: u32 = 0o750;
