//! Removes one of etcdha's directories.

use std::fmt;
use std::path::PathBuf;

use etcdha_host::files;
use serde::{Deserialize, Serialize};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// The directory to remove.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RemoveDir {
    pub path: PathBuf,
    /// True to remove it recursively; false to remove it only if it is empty.
    pub whole: bool,
}

impl fmt::Display for RemoveDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "remove {}", self.path.display())
    }
}

impl Operation for RemoveDir {
    fn reversibility(&self) -> Reversibility {
        if self.whole {
            Reversibility::BestEffort("its saved state is gone")
        } else {
            Reversibility::NotNeeded
        }
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let path = context.node(on)?.path(&self.path);
        if self.whole {
            files::remove_tree(&path)?;
        } else {
            files::remove_empty_dir(&path)?;
        }
        Ok(Outcome::Plain)
    }
}
