//! Starts and stops systemd units on a host, using that host's `systemctl`.

use std::env;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::files::{FileError, failed};
use super::process;
use super::remote::{self, Request};
use super::stat;

/// Exists if the host was booted with systemd (sd_booted(3)).
const BOOTED_DIR: &str = "run/systemd/system";

/// Timeout for one command: a service may take 90 s to stop.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The exit code of `systemctl` for an unknown unit.
const NOT_LOADED: i32 = 5;

/// True if systemd runs on the host with this root directory and can be controlled: on this
/// machine, and on hosts reached by ssh. A mounted root gives no access to processes.
pub fn is_controllable(root: &Path) -> bool {
    let is_remote = remote::host_of(root).is_some();
    let is_local = root == Path::new("/") && rustix::process::geteuid().is_root();
    (is_remote || is_local) && stat::is_dir(&root.join(BOOTED_DIR))
}

/// True if a unit is both active and enabled for `target`. A killed run may leave only one of the
/// two.
///
/// # Errors
/// The unit's link in `target` can't be checked.
pub fn is_enabled_and_active(root: &Path, target: &str, unit: &str) -> Result<bool, FileError> {
    let link = root.join(format!("etc/systemd/system/{target}.wants/{unit}"));
    // `is-active` also fails for a unit that is merely inactive.
    Ok(stat::link_at(&link)?.is_some() && systemctl(root, &["is-active", "--quiet", unit]).is_ok())
}

/// Returns a unit's log since `since`, newest line first. A long log loses its oldest lines.
///
/// # Errors
/// `journalctl` can't be started.
pub fn journal(root: &Path, unit: &str, since: SystemTime) -> Result<String, FileError> {
    if let Some(response) = remote::call(root, |_| Request::Journal(unit.to_owned(), since)) {
        return response;
    }
    let since = since.duration_since(SystemTime::UNIX_EPOCH);
    let since = format!("--since=@{}", since.unwrap_or_default().as_secs());
    let args = [
        "--unit",
        unit,
        &since,
        "--reverse",
        "--output=cat",
        "--no-pager",
    ];
    Ok(process::run_captured(&find("journalctl")?, &args, TIMEOUT)?.text)
}

fn find(program: &str) -> Result<PathBuf, FileError> {
    let found = process::find_in_path(program, env::var_os("PATH").as_deref());
    found.ok_or_else(|| failed("start", Path::new(program))(io::ErrorKind::NotFound.into()))
}

/// True if systemd says that the unit neither runs nor is being started. An etcd that waits for
/// its quorum is `activating`, for which `is-active` fails too.
pub fn is_stopped(root: &Path, unit: &str) -> bool {
    systemctl(root, &["is-active", unit])
        .is_err_and(|error| matches!(error.source.to_string().as_str(), "inactive" | "failed"))
}

/// Runs `systemctl` on the host. Stopping an unknown unit succeeds.
///
/// # Errors
/// It can't be started, or fails.
pub fn systemctl(root: &Path, args: &[&str]) -> Result<(), FileError> {
    if let Some((host, _)) = remote::host_of(root) {
        let args = args.iter().map(|arg| (*arg).to_owned()).collect();
        return host
            .request(&Request::Systemctl(args), &[])
            .map(|(response, _)| response);
    }
    let output = process::run_captured(&find("systemctl")?, args, TIMEOUT)?;
    match output.code {
        Some(0) => Ok(()),
        Some(NOT_LOADED) if args.first() == Some(&"stop") => Ok(()),
        _ => {
            let message = output.text.trim();
            let message = if message.is_empty() {
                format!("no answer within {} s", TIMEOUT.as_secs())
            } else {
                message.to_owned()
            };
            let command = format!("systemctl {}", args.join(" "));
            Err(failed("run", Path::new(&command))(io::Error::other(
                message,
            )))
        }
    }
}
