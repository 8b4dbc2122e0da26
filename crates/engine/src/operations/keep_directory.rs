//! Runs the step [`KeepDirectory`].

use etcdha_host::{files, stat};
use etcdha_steps::{KeepDirectory, Outcome};

use super::Operation;
use super::backup::copy_exactly;
use super::issuing::KEYS_DIR_MODE;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for KeepDirectory {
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
