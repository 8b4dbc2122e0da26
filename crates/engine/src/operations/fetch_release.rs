//! Runs the step [`FetchRelease`].

use etcdha_model::RefusalId;
use etcdha_steps::{FetchRelease, Outcome};

use super::Operation;
use super::package_manager::Packages;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for FetchRelease {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (manager, node, release) = (self.manager, context.node(on)?, &self.release);
        let names = Vec::from_iter(self.packages.iter().map(String::as_str));
        let packages = Packages {
            manager,
            node,
            progress,
        };
        match packages.download_release(&names, release) {
            Err(StepError::Message(why)) => Err(StepError::Refused {
                id: RefusalId::KubernetesMissing,
                what: format!("{on} can't get Kubernetes {release}\n{why}"),
                fix: format!(
                    "correct kubernetes.version, or give {} on {on} a repository with {} of that release",
                    manager.program(),
                    names.join(", ")
                ),
            }),
            result => result.map(|()| Outcome::Plain),
        }
    }
}
