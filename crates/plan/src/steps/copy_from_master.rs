//! Copies the files that all masters, or all etcd members, share to a new one.

use std::fmt;
use std::path::PathBuf;

use etcdha_host::node::Node;
use etcdha_host::{files, program, stat, transfer};
use etcdha_model::NodeName;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::display::counted;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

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

    fn remove_markers(&self, target: &Node) -> Result<(), StepError> {
        for directory in &self.directories {
            files::remove(target.path(directory.join(Self::UNFINISHED)))?;
        }
        Ok(())
    }
}

impl fmt::Display for CopyFromMaster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let files = counted(self.paths.len(), "shared file");
        write!(f, "copy {files} from {}", self.from)
    }
}

impl Operation for CopyFromMaster {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (source, target) = (context.node(self.from.as_str())?, context.node(on)?);
        for directory in &self.directories {
            let mode = stat::require(source.path(directory))?.mode;
            files::ensure_dir(target.path(directory), mode & 0o777)?;
            files::write_atomic(target.path(directory.join(Self::UNFINISHED)), b"", 0o600)?;
        }
        for path in &self.paths {
            let (from, to) = (source.path(path), target.path(path));
            if !stat::exists(&to)? {
                if let Some(directory) = to.parent() {
                    files::ensure_dir(directory, 0o755)?;
                }
                let is_public = stat::require(&from)?.mode & 0o004 != 0
                    && path.extension().is_none_or(|it| it != "key");
                transfer::copy(&from, &to, if is_public { 0o644 } else { 0o600 })?;
            }
            if program::digest(&to)? != program::digest(&from)? {
                return Err(StepError::PreconditionFailed {
                    what: to.to_string(),
                    expected: format!("the same as on {}", self.from),
                    found: "another file".into(),
                });
            }
        }
        self.remove_markers(target)?;
        Ok(Outcome::Plain)
    }

    /// Removes a file only while the other master has the same.
    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        let (source, target) = (context.node(self.from.as_str())?, context.node(on)?);
        for path in &self.paths {
            if program::digest(target.path(path))? == program::digest(source.path(path))? {
                files::remove(target.path(path))?;
            }
        }
        self.remove_markers(target)
    }
}
