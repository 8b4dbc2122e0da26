//! What holds in a host's kernel until its next start: modules, settings and swap.

use std::env;
use std::ffi::OsString;
use std::fmt;
use std::io;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::far::{self, Order};
use super::files::{FileError, failed, read_optional};
use super::{process, sysctl};

/// Longest time for one change: swap has to be read back into memory.
const PATIENCE: Duration = Duration::from_secs(300);

/// Where the programs are that only root uses; a login by ssh may not look there.
const ROOTS_PROGRAMS: &str = "/usr/sbin:/sbin:/usr/bin:/bin";

/// A change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "change", rename_all = "kebab-case")]
pub enum KernelChange {
    /// Loads a module.
    Load {
        /// Its name.
        module: String,
    },
    /// Unloads a module, unless something uses it by now.
    Unload {
        /// Its name.
        module: String,
    },
    /// Makes a setting.
    Set {
        /// As sysctl(8) names it.
        setting: String,
        /// The value.
        value: String,
    },
    /// Uses swap.
    SwapOn {
        /// The device or file.
        place: String,
    },
    /// Uses it no longer.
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

/// Makes a change on the host with this root directory: this machine, or one that is reached by ssh.
///
/// # Errors
/// The program for it is missing or says no; the kernel does not know the setting.
pub fn change(root: &Path, change: &KernelChange) -> Result<(), FileError> {
    if let Some(told) = far::ask(root, |_| Order::Kernel(change.clone())) {
        return told;
    }
    if root != Path::new("/") {
        let why = io::Error::other("only its files are here");
        return Err(failed("change the kernel of", root)(why));
    }
    match change {
        KernelChange::Load { module } => run("modprobe", &[module]),
        // What is in use stays: it harms nobody. `modprobe -r br_netfilter` would take `bridge` along, and so every bridge.
        KernelChange::Unload { module } => run("rmmod", &[module]).or(Ok(())),
        KernelChange::Set { setting, value } => sysctl::set(setting, value)
            .map_err(|error| failed("set", Path::new(setting))(error.source)),
        // Both programs fail where it is so already, as after a killed run.
        KernelChange::SwapOn { place } if swaps_at(place)? => Ok(()),
        KernelChange::SwapOff { place } if !swaps_at(place)? => Ok(()),
        KernelChange::SwapOn { place } => run("swapon", &[place]),
        KernelChange::SwapOff { place } => run("swapoff", &[place]),
    }
}

fn swaps_at(place: &str) -> Result<bool, FileError> {
    let table = read_optional(Path::new("/proc/swaps"))?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&table)
        .split_whitespace()
        .any(|word| word == place))
}

fn run(program: &str, words: &[&str]) -> Result<(), FileError> {
    let mut path = env::var_os("PATH").unwrap_or_default();
    path.push(OsString::from(format!(":{ROOTS_PROGRAMS}")));
    let missing = || failed("start", Path::new(program))(io::ErrorKind::NotFound.into());
    let found = process::find_in_path(program, Some(&path)).ok_or_else(missing)?;
    let answer = process::ask(&found, words, PATIENCE)?;
    if answer.code == Some(0) {
        return Ok(());
    }
    let command = format!("{program} {}", words.join(" "));
    let said = answer.text.trim().to_owned();
    Err(failed("run", Path::new(&command))(io::Error::other(said)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn swap_that_is_off_stays_off_and_a_mounted_host_has_no_kernel_here() {
        let dir = tempfile::tempdir().unwrap();
        let place = dir.path().join("swap").display().to_string();
        let off = KernelChange::SwapOff { place };
        change(Path::new("/"), &off).unwrap();
        assert!(change(dir.path(), &off).is_err());
    }

    #[test]
    fn a_setting_that_the_kernel_lacks_is_told() {
        let (setting, value) = ("kernel.no_such_setting".to_owned(), "1".to_owned());
        let error = change(Path::new("/"), &KernelChange::Set { setting, value }).unwrap_err();
        assert!(
            error.to_string().contains("kernel.no_such_setting"),
            "{error}"
        );
    }
}
