//! Kernel state that lasts until the next boot: modules, sysctl settings and swap.

use std::io;
use std::path::Path;
use std::time::Duration;

use etcdha_model::host::KernelChange;

use super::files::{FileError, failed, read_optional};
use super::host::Host;
use super::remote::Request;
use super::sysctl;

/// Timeout for one change: swap has to be read back into memory.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Applies a change on this machine, or on one reached by ssh.
///
/// # Errors
/// The required program is missing or fails, or the kernel does not know the setting.
pub fn change(host: &Host, change: &KernelChange) -> Result<(), FileError> {
    if let Host::Mounted(root) = host {
        let why = io::Error::other("only its files are accessible from here");
        return Err(failed("change the kernel of", root)(why));
    }
    let run = |program, args: &[&str]| {
        let output = host.run(program, args, TIMEOUT)?;
        output.checked(program, args, TIMEOUT).map(drop)
    };
    let is_swap_active = |place: &String| {
        let table = read_optional(host.path("/proc/swaps"))?.unwrap_or_default();
        Ok::<_, FileError>(swaps(&String::from_utf8_lossy(&table)).contains(place))
    };
    match change {
        KernelChange::Load { module } => run("modprobe", &[module]),
        // A module that is in use stays loaded, which is harmless. `modprobe -r br_netfilter` would
        // also unload `bridge`, and so delete every bridge.
        KernelChange::Unload { module } => host.run("rmmod", &[module], TIMEOUT).map(drop),
        KernelChange::Set { setting, value } => host
            .dispatch(Request::Sysctl(setting.clone(), value.clone()), |_| {
                set(setting, value)
            }),
        // Both programs fail if there is nothing to do, as after a killed run.
        KernelChange::SwapOn { place } if is_swap_active(place)? => Ok(()),
        KernelChange::SwapOff { place } if !is_swap_active(place)? => Ok(()),
        KernelChange::SwapOn { place } => run("swapon", &[place]),
        KernelChange::SwapOff { place } => run("swapoff", &[place]),
    }
}

/// Changes a sysctl setting of this machine.
pub(crate) fn set(setting: &str, value: &str) -> Result<(), FileError> {
    sysctl::set(setting, value).map_err(|error| failed("set", Path::new(setting))(error.source))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn swapoff_is_idempotent_and_a_mounted_host_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let place = dir.path().join("swap").display().to_string();
        let off = KernelChange::SwapOff { place };
        change(&Host::Local, &off).unwrap();
        assert!(change(&Host::at(dir.path()), &off).is_err());
    }

    #[test]
    fn an_unknown_setting_is_reported() {
        let (setting, value) = ("kernel.no_such_setting".to_owned(), "1".to_owned());
        let error = change(&Host::Local, &KernelChange::Set { setting, value }).unwrap_err();
        assert!(
            error.to_string().contains("kernel.no_such_setting"),
            "{error}"
        );
    }
}
