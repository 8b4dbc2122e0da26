//! Installs a server with the host's package manager, without starting the distribution's unit.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Description;
use crate::Reversibility;

/// A server that the host lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstallService {
    /// The package manager.
    pub manager: PackageManager,
    /// The packages. The first one has a unit of its name.
    pub packages: Vec<String>,
}

/// A program that installs packages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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

impl Description for InstallService {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the packages stay")
    }
}
