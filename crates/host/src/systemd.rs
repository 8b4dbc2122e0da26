//! Controls and inspects the systemd units of a host, with its `systemctl` and `journalctl`.

use std::time::{Duration, SystemTime};

use crate::files::FileError;
use crate::host::Host;
use crate::{processes, stat};

/// Exists if the host was booted with systemd (sd_booted(3)).
const BOOTED_DIR: &str = "/run/systemd/system";

/// Timeout for one command: a service may take 90 s to stop.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Timeout for a command that only reads.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The exit code of `systemctl` for an unknown unit.
const NOT_LOADED: i32 = 5;

/// Properties of a unit, as in `org.freedesktop.systemd1(5)`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnitState {
    /// `ActiveState`: `active`, `activating`, `inactive`, `failed` and so on.
    pub active: String,
    /// `Result` of the last run: `success`, `exit-code` and so on.
    pub result: String,
    /// True while a start or stop is queued or running.
    pub has_job: bool,
    /// True if systemd has started it again after an exit, or is about to.
    pub is_restarting: bool,
}

impl UnitState {
    /// True in the states for which `systemctl is-active` succeeds.
    pub fn is_active(&self) -> bool {
        matches!(self.active.as_str(), "active" | "reloading" | "refreshing")
    }

    /// True if the unit neither runs nor is about to.
    pub fn is_idle(&self) -> bool {
        !self.has_job && (self.active == "inactive" || self.has_failed())
    }

    /// True if the last run failed.
    pub fn has_failed(&self) -> bool {
        self.active == "failed"
    }
}

/// True if systemd runs on the host and this run can control it.
///
/// # Errors
/// The host can't be reached.
pub fn is_controllable(host: &Host) -> Result<bool, FileError> {
    Ok(processes::can_stop(host) && stat::is_dir(host.path(BOOTED_DIR))?)
}

/// True if a unit is both active and enabled for `target`. A killed run may leave only one of the
/// two.
///
/// # Errors
/// The unit's link in `target` or its state can't be checked.
pub fn is_enabled_and_active(host: &Host, target: &str, unit: &str) -> Result<bool, FileError> {
    let wants = host.path(format!("/etc/systemd/system/{target}.wants"));
    Ok(stat::link_at(wants.join(unit))?.is_some() && is_active(host, unit)?)
}

/// True if a unit is active.
///
/// # Errors
/// `systemctl` can't be run.
pub fn is_active(host: &Host, unit: &str) -> Result<bool, FileError> {
    let output = host.query("systemctl", &["is-active", "--quiet", unit], TIMEOUT)?;
    Ok(output.code == Some(0))
}

/// True if systemd says that the unit neither runs nor is being started. An etcd that waits for
/// its quorum is `activating`, for which `is-active` fails too.
///
/// # Errors
/// `systemctl` can't be run.
pub fn is_stopped(host: &Host, unit: &str) -> Result<bool, FileError> {
    let output = host.query("systemctl", &["is-active", unit], TIMEOUT)?;
    Ok(matches!(output.text.trim(), "inactive" | "failed"))
}

/// Returns the state of a unit. An unknown unit is inactive.
///
/// # Errors
/// `systemctl` can't be run, or fails.
pub fn unit_state(host: &Host, unit: &str) -> Result<UnitState, FileError> {
    let args = [
        "show",
        "--property=ActiveState,SubState,Result,Job,NRestarts",
        unit,
    ];
    let text = read(host, "systemctl", &args)?;
    Ok(parse_state(&text))
}

fn read(host: &Host, program: &str, args: &[&str]) -> Result<String, FileError> {
    let output = host.query(program, args, READ_TIMEOUT)?;
    output.checked(program, args, READ_TIMEOUT)
}

fn parse_state(text: &str) -> UnitState {
    let value = |prefix| text.lines().find_map(|line| line.strip_prefix(prefix));
    UnitState {
        active: value("ActiveState=").unwrap_or_default().to_owned(),
        result: value("Result=").unwrap_or_default().to_owned(),
        has_job: value("Job=").is_some_and(|job| !job.is_empty() && job != "0"),
        is_restarting: value("SubState=").is_some_and(|state| state.starts_with("auto-restart"))
            || value("NRestarts=").is_some_and(|count| count != "0"),
    }
}

/// What systemd says about a unit that it has loaded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoadedUnit {
    pub name: String,
    pub state: UnitState,
    /// True while it waits for its next start after an exit.
    pub is_between_starts: bool,
    /// True if it is enabled, or another unit starts it.
    pub starts_at_boot: bool,
    /// True after `systemctl freeze`.
    pub is_frozen: bool,
}

/// Returns those of these units that systemd knows, with one call of `systemctl`.
///
/// # Errors
/// `systemctl` can't be run, or fails.
pub fn loaded_units(host: &Host, names: &[&str]) -> Result<Vec<LoadedUnit>, FileError> {
    let properties = "--property=Id,LoadState,ActiveState,SubState,Result,Job,NRestarts,\
                      UnitFileState,WantedBy,RequiredBy,FreezerState";
    let args = [&["show", properties], names].concat();
    let text = read(host, "systemctl", &args)?;
    Ok(text.split("\n\n").filter_map(parse_loaded).collect())
}

fn parse_loaded(text: &str) -> Option<LoadedUnit> {
    let value = |prefix| {
        text.lines()
            .find_map(|line| line.strip_prefix(prefix))
            .unwrap_or_default()
    };
    let is_pulled_in = !value("WantedBy=").is_empty() || !value("RequiredBy=").is_empty();
    (value("LoadState=") != "not-found").then(|| LoadedUnit {
        name: value("Id=").to_owned(),
        state: parse_state(text),
        is_between_starts: value("SubState=").starts_with("auto-restart"),
        starts_at_boot: is_pulled_in || value("UnitFileState=") == "enabled",
        is_frozen: value("FreezerState=") == "frozen",
    })
}

/// Returns the values of properties of a unit that are lists of words, such as `DropInPaths`.
///
/// # Errors
/// `systemctl` can't be run, or fails.
pub fn property(host: &Host, unit: &str, names: &str) -> Result<Vec<String>, FileError> {
    let args = ["show", "--value", "--property", names, unit];
    let text = read(host, "systemctl", &args)?;
    Ok(text.split_whitespace().map(str::to_owned).collect())
}

/// Returns a unit's log since `since` on the host's clock, newest line first. A long log loses its
/// oldest lines.
///
/// # Errors
/// `journalctl` can't be started.
pub fn journal(host: &Host, unit: &str, since: SystemTime) -> Result<String, FileError> {
    let since = since.duration_since(SystemTime::UNIX_EPOCH);
    journal_since(
        host,
        unit,
        &format!("@{}", since.unwrap_or_default().as_secs()),
    )
}

/// As [`journal`], for the last minute, however wrong the host's clock is.
///
/// # Errors
/// `journalctl` can't be started.
pub fn last_minute(host: &Host, unit: &str) -> Result<String, FileError> {
    journal_since(host, unit, "-60s")
}

fn journal_since(host: &Host, unit: &str, since: &str) -> Result<String, FileError> {
    let since = format!("--since={since}");
    let args = [
        "--unit",
        unit,
        &since,
        "--reverse",
        "--output=cat",
        "--no-pager",
    ];
    Ok(host.query("journalctl", &args, READ_TIMEOUT)?.text)
}

/// Returns the last lines that a unit has logged in the past `seconds`.
///
/// # Errors
/// `journalctl` can't be run, or fails.
pub fn recent_log(host: &Host, unit: &str, seconds: u64) -> Result<String, FileError> {
    let (unit, since) = (format!("--unit={unit}"), format!("--since=-{seconds}s"));
    let args = ["--quiet", "--output=cat", &unit, &since];
    let text = read(host, "journalctl", &args)?;
    let lines: Vec<_> = text.lines().filter(|it| !it.trim().is_empty()).collect();
    Ok(lines[lines.len().saturating_sub(8)..].join("\n"))
}

/// Starts or restarts a unit with its present files, and does not wait for it.
///
/// # Errors
/// As [`systemctl`].
pub fn launch(host: &Host, verb: &str, unit: &str) -> Result<(), FileError> {
    systemctl(host, &["daemon-reload"])?;
    // systemd refuses to start a unit that has failed too often.
    reset_failed(host, unit)?;
    systemctl(host, &[verb, "--no-block", unit])
}

/// Lets systemd forget that a unit has failed. A unit that is not loaded is no error.
///
/// # Errors
/// `systemctl` can't be started.
pub fn reset_failed(host: &Host, unit: &str) -> Result<(), FileError> {
    host.run("systemctl", &["reset-failed", unit], TIMEOUT)
        .map(drop)
}

/// Runs `systemctl` on the host. Stopping an unknown unit succeeds.
///
/// # Errors
/// It can't be started, or fails.
pub fn systemctl(host: &Host, args: &[&str]) -> Result<(), FileError> {
    let output = host.run("systemctl", args, TIMEOUT)?;
    if output.code == Some(NOT_LOADED) && args.first() == Some(&"stop") {
        return Ok(());
    }
    output.checked("systemctl", args, TIMEOUT).map(drop)
}
