//! A change of a kernel's state that lasts until the next boot.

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
