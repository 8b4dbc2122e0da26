//! Runs the step [`InstallService`].

use std::time::Duration;

use etcdha_host::systemd::systemctl;
use etcdha_steps::{InstallService, Outcome, PackageManager};

use super::{Operation, tool};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

const TIMEOUT: Duration = Duration::from_secs(900);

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
        let run = |command: &[&str]| tool::run(node, command, TIMEOUT, None, progress);
        // Debian starts a server with its example configuration, and nginx would take port 80.
        systemctl(&node.host, &["mask", &unit])?;
        let installed = match self.manager {
            PackageManager::AptGet => run(&["apt-get", "update"]).and_then(|()| {
                let install = [
                    "DEBIAN_FRONTEND=noninteractive",
                    "apt-get",
                    "install",
                    "--yes",
                    "--no-install-recommends",
                    "--option=DPkg::Lock::Timeout=300",
                ];
                run(&[&install[..], &packages].concat())
            }),
            PackageManager::Dnf => {
                run(&[&["dnf", "install", "--assumeyes"], &packages[..]].concat())
            }
        };
        systemctl(&node.host, &["unmask", &unit])?;
        installed?;
        systemctl(&node.host, &["disable", &unit])?;
        Ok(Outcome::Plain)
    }
}
