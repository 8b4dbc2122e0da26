//! Runs the steps [`InstallRelease`] and [`RemoveSparePrograms`].

use std::path::Path;

use etcdha_host::node::Node;
use etcdha_host::{files, kubeadm, program, stat};
use etcdha_model::KubernetesVersion;
use etcdha_steps::{InstallRelease, Outcome, RemoveSparePrograms, file_name};

use super::Operation;
use super::package_manager::Packages;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

fn release_at(node: &Node, path: &Path) -> Result<Option<KubernetesVersion>, StepError> {
    Ok(kubeadm::release_of(&node.host, &path.to_string_lossy())?)
}

impl Operation for InstallRelease {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (node, release) = (context.node(on)?, &self.release);
        let (path, staged) = (node.path(&self.path), node.path(Self::staged(&self.path)));
        if release_at(node, &self.path)?.is_some_and(|found| found != *release) {
            program::copy_with_mode(&path, node.path(Self::previous(&self.path)), 0o755)?;
        }
        let is_installed = || Ok(release_at(node, &self.path)?.as_ref() == Some(release));
        match self.manager {
            Some(manager) => {
                let packages = Packages {
                    manager,
                    node,
                    progress,
                };
                packages.install_release(&file_name(&self.path), release, is_installed)?;
            }
            None if stat::exists(&staged)? => files::rename(&staged, &path)?,
            None => {}
        }
        is_installed()?.ok_or_else(|| {
            StepError::Message(format!("{path} is not {release} after its installation"))
        })?;
        Ok(Outcome::Plain)
    }

    /// The step before this one restarts the kubelet when it is undone.
    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        let node = context.node(on)?;
        let previous = node.path(Self::previous(&self.path));
        if self.is_kubelet() && stat::exists(&previous)? {
            files::rename(&previous, node.path(&self.path))?;
        }
        Ok(())
    }
}

impl Operation for RemoveSparePrograms {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        for path in &self.paths {
            files::remove(node.path(InstallRelease::previous(path)))?;
            files::remove(node.path(InstallRelease::staged(path)))?;
        }
        Ok(Outcome::Plain)
    }
}
