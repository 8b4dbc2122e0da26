//! The etcdha that units start on a host.

use std::path::Path;

use etcdha_model::Refusal;
use etcdha_model::{NodeName, RefusalId};
use etcdha_steps::InstallProgram;

/// The program on a host.
pub const BINARY_ON_HOST: &str = "/usr/local/bin/etcdha";

/// Where the Debian package installs it.
pub const PACKAGED: &str = "/usr/bin/etcdha";

/// Where it goes on a host with a read-only `/usr`. Flatcar keeps Kubernetes there, too.
pub const OUTSIDE_USR: &str = "/opt/bin/etcdha";

/// What a host has at the path that a unit names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostProgram {
    /// This build, or a program that can't be compared because the host is only mounted.
    Present,
    /// Another build, which is not ours to replace, or can't be replaced.
    Other {
        /// Where this build could be installed.
        own_path: &'static str,
    },
    /// Nothing, and the file system is read-only.
    ReadOnly,
    /// Nothing or another build, and this step installs the running one.
    Install(InstallProgram),
    /// Nothing, and nothing is copied because it is unknown what would run there.
    Missing,
}

impl HostProgram {
    /// Returns the step that installs it, if one is needed.
    pub fn step(&self) -> Option<&InstallProgram> {
        match self {
            Self::Install(step) => Some(step),
            _ => None,
        }
    }

    /// Refuses a program that is missing and can't be installed.
    pub fn ensure_installable(&self, node: &NodeName, path: &Path) -> Result<(), Refusal> {
        if *self != Self::ReadOnly {
            return Ok(());
        }
        let what = format!(
            "{node}: etcdha can't be copied to {}, because that file system is read-only",
            path.display()
        );
        let directory = path.parent().unwrap_or(path).display();
        let fix = format!("on {node}: make {directory} writable, or put etcdha there yourself");
        Err(Refusal::new(RefusalId::HostUnfit, what, fix))
    }

    /// Returns what the operator should know about it.
    pub fn note(&self, path: &Path) -> Option<String> {
        let path = path.display();
        match self {
            Self::Present | Self::Install(_) | Self::ReadOnly => None,
            Self::Other { own_path } => Some(format!(
                "{path} is a different build from this one, and stays; to install this one: --binary \
                 {own_path}"
            )),
            Self::Missing => Some(format!(
                "{path} is missing: copy etcdha there before you start the unit"
            )),
        }
    }
}
