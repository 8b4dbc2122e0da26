//! What systemd knows about a unit on a host: its state and its latest log lines.

use std::env;
use std::io;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::files::{FileError, failed};
use super::process;
use super::remote::{self, Request};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Properties of a unit, as in `org.freedesktop.systemd1(5)`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitState {
    /// `ActiveState`: `active`, `activating`, `inactive`, `failed` and so on.
    pub active: String,
    /// `Result` of the last run: `success`, `exit-code` and so on.
    pub result: String,
    /// True while a start or stop is queued or running.
    pub has_job: bool,
}

impl UnitState {
    /// True if the unit neither runs nor is about to.
    pub fn is_idle(&self) -> bool {
        !self.has_job && (self.active == "inactive" || self.has_failed())
    }

    /// True if the last run failed.
    pub fn has_failed(&self) -> bool {
        self.active == "failed"
    }
}

/// Returns the state of a unit. An unknown unit is inactive.
///
/// # Errors
/// `systemctl` can't be run, or fails.
pub fn of(root: &Path, unit: &str) -> Result<UnitState, FileError> {
    if let Some(state) = remote::call(root, |_| Request::UnitState(unit.to_owned())) {
        return state;
    }
    let arguments = ["show", "--property=ActiveState,Result,Job", unit];
    let text = output("systemctl", &arguments)?;
    let value = |prefix| text.lines().find_map(|line| line.strip_prefix(prefix));
    Ok(UnitState {
        active: value("ActiveState=").unwrap_or_default().to_owned(),
        result: value("Result=").unwrap_or_default().to_owned(),
        has_job: value("Job=").is_some_and(|job| !job.is_empty() && job != "0"),
    })
}

/// Returns the last lines that a unit has logged in the past `seconds`.
///
/// # Errors
/// `journalctl` can't be run, or fails.
pub fn recent_log(root: &Path, unit: &str, seconds: u64) -> Result<String, FileError> {
    if let Some(log) = remote::call(root, |_| Request::RecentLog(unit.to_owned(), seconds)) {
        return log;
    }
    let (unit, since) = (format!("--unit={unit}"), format!("--since=-{seconds}s"));
    let text = output("journalctl", &["--quiet", "--output=cat", &unit, &since])?;
    let lines: Vec<_> = text.lines().filter(|it| !it.trim().is_empty()).collect();
    Ok(lines[lines.len().saturating_sub(8)..].join("\n"))
}

fn output(name: &str, arguments: &[&str]) -> Result<String, FileError> {
    let fail = failed("run", Path::new(name));
    let Some(program) = process::find_in_path(name, env::var_os("PATH").as_deref()) else {
        return Err(fail(io::ErrorKind::NotFound.into()));
    };
    let captured = process::run_captured(&program, arguments, TIMEOUT)?;
    match captured.code {
        Some(0) => Ok(captured.text),
        Some(_) => Err(fail(io::Error::other(captured.text.trim().to_owned()))),
        None => Err(fail(io::ErrorKind::TimedOut.into())),
    }
}
