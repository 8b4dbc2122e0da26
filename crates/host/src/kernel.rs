//! Kernel state that lasts until the next boot: modules, sysctl settings and swap.

use std::env;
use std::ffi::OsString;
use std::fmt;
use std::io;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::files::{FileError, failed, read_optional};
use super::remote::{self, Request};
use super::{process, sysctl};

/// Timeout for one change: swap has to be read back into memory.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Directories of administration programs; the `PATH` of an ssh login may lack them.
const ADMIN_PATH: &str = "/usr/sbin:/sbin:/usr/bin:/bin";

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
        /// The value.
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

/// Applies a change on the host with this root directory: this machine, or one reached by ssh.
///
/// # Errors
/// The required program is missing or fails, or the kernel does not know the setting.
pub fn change(root: &Path, change: &KernelChange) -> Result<(), FileError> {
    if let Some(response) = remote::call(root, |_| Request::Kernel(change.clone())) {
        return response;
    }
    if root != Path::new("/") {
        let why = io::Error::other("only its files are accessible from here");
        return Err(failed("change the kernel of", root)(why));
    }
    match change {
        KernelChange::Load { module } => run("modprobe", &[module]),
        // A module that is in use stays loaded, which is harmless. `modprobe -r br_netfilter` would
        // also unload `bridge`, and so delete every bridge.
        KernelChange::Unload { module } => run("rmmod", &[module]).or(Ok(())),
        KernelChange::Set { setting, value } => sysctl::set(setting, value)
            .map_err(|error| failed("set", Path::new(setting))(error.source)),
        // Both programs fail if there is nothing to do, as after a killed run.
        KernelChange::SwapOn { place } if is_swap_active(place)? => Ok(()),
        KernelChange::SwapOff { place } if !is_swap_active(place)? => Ok(()),
        KernelChange::SwapOn { place } => run("swapon", &[place]),
        KernelChange::SwapOff { place } => run("swapoff", &[place]),
    }
}

fn is_swap_active(place: &str) -> Result<bool, FileError> {
    let table = read_optional(Path::new("/proc/swaps"))?.unwrap_or_default();
    let active = swaps(&String::from_utf8_lossy(&table));
    Ok(active.iter().any(|it| it == place))
}

/// Lists the devices and files in `/proc/swaps`, which escapes four characters in octal.
pub(crate) fn swaps(table: &str) -> Vec<String> {
    let escapes = [
        ("\\040", " "),
        ("\\011", "\t"),
        ("\\012", "\n"),
        ("\\134", "\\"),
    ];
    let unescaped = |word: &str| {
        let replace = |text: String, (from, to): &(&str, &str)| text.replace(from, to);
        escapes.iter().fold(word.to_owned(), replace)
    };
    let rows = table.lines().skip(1);
    rows.filter_map(|row| row.split_whitespace().next())
        .map(unescaped)
        .collect()
}

fn run(program: &str, args: &[&str]) -> Result<(), FileError> {
    let mut path = env::var_os("PATH").unwrap_or_default();
    path.push(OsString::from(format!(":{ADMIN_PATH}")));
    let missing = || failed("start", Path::new(program))(io::ErrorKind::NotFound.into());
    let found = process::find_in_path(program, Some(&path)).ok_or_else(missing)?;
    let output = process::run_captured(&found, args, TIMEOUT)?;
    if output.code == Some(0) {
        return Ok(());
    }
    let command = format!("{program} {}", args.join(" "));
    let message = output.text.trim().to_owned();
    Err(failed("run", Path::new(&command))(io::Error::other(
        message,
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn swapoff_is_idempotent_and_a_mounted_host_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let place = dir.path().join("swap").display().to_string();
        let off = KernelChange::SwapOff { place };
        change(Path::new("/"), &off).unwrap();
        assert!(change(dir.path(), &off).is_err());
    }

    #[test]
    fn an_unknown_setting_is_reported() {
        let (setting, value) = ("kernel.no_such_setting".to_owned(), "1".to_owned());
        let error = change(Path::new("/"), &KernelChange::Set { setting, value }).unwrap_err();
        assert!(
            error.to_string().contains("kernel.no_such_setting"),
            "{error}"
        );
    }
}
