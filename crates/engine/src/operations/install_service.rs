//! Runs the step [`InstallService`].

use etcdha_host::systemd::systemctl;
use etcdha_steps::{InstallService, Outcome};

use super::Operation;
use super::package_manager::Packages;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for InstallService {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let packages: Vec<_> = self.packages.iter().map(String::as_str).collect();
        let unit = format!("{}.service", packages.first().unwrap_or(&""));
        // Debian starts a server with its example configuration, and nginx would take port 80.
        systemctl(&node.host, &["mask", &unit])?;
        let manager = self.manager;
        let installed = Packages {
            manager,
            node,
            progress,
        }
        .install(&packages);
        systemctl(&node.host, &["unmask", &unit])?;
        installed?;
        systemctl(&node.host, &["disable", &unit])?;
        Ok(Outcome::Plain)
    }
}
