//! Copies a directory of keys on its host, before another step deletes it.

use std::fmt;
use std::path::PathBuf;

use etcdha_host::{files, stat};
use serde::{Deserialize, Serialize};

use super::Operation;
use super::backup::copy_exactly;
use super::issuing::KEYS_DIR_MODE;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// The directory and its copy. Only root can read the copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepDirectory {
    pub path: PathBuf,
    /// The files to copy, relative to it.
    pub files: Vec<PathBuf>,
    /// The directory that gets them.
    pub copy: PathBuf,
}

impl fmt::Display for KeepDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        write!(f, "keep the keys of {path} in {}", self.copy.display())
    }
}

impl Operation for KeepDirectory {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        for name in &self.files {
            let file = node.path(self.path.join(name));
            // An earlier step may have kept and removed a subdirectory.
            if !stat::exists(&file)? {
                continue;
            }
            let copy = node.path(self.copy.join(name));
            if let Some(parent) = copy.parent() {
                files::ensure_dir(node.path(&self.copy), KEYS_DIR_MODE)?;
                files::ensure_dir(parent, KEYS_DIR_MODE)?;
            }
            copy_exactly(&file, &copy)?;
        }
        Ok(Outcome::Plain)
    }
}
