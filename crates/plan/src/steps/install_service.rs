//! Installs a server with the host's package manager, without starting the distribution's unit.

use std::fmt;
use std::time::Duration;

use etcdha_host::systemd::systemctl;
use serde::{Deserialize, Serialize};

use super::{Operation, tool};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

const TIMEOUT: Duration = Duration::from_secs(900);

/// A server that the host lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstallService {
    /// The package manager.
    pub manager: PackageManager,
    /// The packages. The first one has a unit of its name.
    pub packages: Vec<String>,
}

/// A program that installs packages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PackageManager {
    /// Debian's and Ubuntu's.
    AptGet,
    /// Red Hat's and its relatives'.
    Dnf,
}

impl PackageManager {
    /// All.
    pub const ALL: [Self; 2] = [Self::AptGet, Self::Dnf];

    /// Its program.
    pub fn program(self) -> &'static str {
        match self {
            Self::AptGet => "apt-get",
            Self::Dnf => "dnf",
        }
    }
}

impl fmt::Display for InstallService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (program, packages) = (self.manager.program(), self.packages.join(", "));
        write!(f, "{program}: install {packages}")
    }
}

impl Operation for InstallService {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the packages stay")
    }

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
