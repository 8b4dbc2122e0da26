//! The modules and settings that a kernel needs, and the changes that last until its next boot.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A change to a running kernel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "change", rename_all = "kebab-case")]
pub enum KernelChange {
    /// Loads a module.
    Load {
        /// Its name.
        module: String,
    },
    /// Unloads a module, unless it is in use.
    Unload {
        /// Its name.
        module: String,
    },
    /// Changes a sysctl setting.
    Set {
        /// As sysctl(8) names it.
        setting: String,
        value: String,
    },
    /// Enables swap.
    SwapOn {
        /// The device or file.
        place: String,
    },
    /// Disables swap.
    SwapOff {
        /// The device or file.
        place: String,
    },
}

impl fmt::Display for KernelChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Load { module } => write!(f, "load the module {module}"),
            Self::Unload { module } => write!(f, "unload the module {module}"),
            Self::Set { setting, value } => write!(f, "set {setting} to {value}"),
            Self::SwapOn { place } => write!(f, "turn on swap at {place}"),
            Self::SwapOff { place } => write!(f, "turn off swap at {place}"),
        }
    }
}

/// A required kernel module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Module {
    pub name: &'static str,
    /// False if no package of the running kernel has brought it.
    pub is_installed: bool,
    /// True if it is loaded now.
    pub is_loaded: bool,
    /// True if it is loaded at boot.
    pub is_persistent: bool,
}

/// A required kernel setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// Its name, such as `net.ipv4.ip_forward`.
    pub name: String,
    /// The required value.
    pub required: &'static str,
    /// The current value; `None` if the kernel does not know the setting.
    pub found: Option<String>,
    /// True if the required value is set at boot.
    pub is_persistent: bool,
    /// The file that sets another value and takes precedence over [`SETTINGS_FILE`].
    pub overridden_by: Option<String>,
}

/// The file in which etcdha persists kernel settings for pods.
pub const SETTINGS_FILE: &str = "/etc/sysctl.d/90-etcdha-node.conf";
/// The file in which etcdha lists the modules to load at boot.
pub const MODULES_FILE: &str = "/etc/modules-load.d/90-etcdha-node.conf";

impl Module {
    /// Says how to get a module that is not installed.
    pub const HOW_TO_INSTALL: &str = "install the package with the running kernel's other modules: \
        kernel-modules-extra-$(uname -r) on RHEL and its relatives, linux-modules-extra-$(uname -r) on Ubuntu";
}
