//! Runs the step [`ChownFiles`].

use etcdha_host::{files, stat};
use etcdha_steps::{ChownFiles, Outcome};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for ChownFiles {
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
