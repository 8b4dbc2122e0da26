//! Scheduled snapshots: installs and removes the job's files, and reports on its runs.

mod host_files;
mod install;
mod observe;
mod remove;
mod telemetry;
#[cfg(test)]
mod tests;

pub use host_files::{COPIED_NAMES, HostFiles, HostFilesError};
#[cfg(test)]
pub(crate) use install::ScheduleHost;
pub use install::{InstallRequest, JobFile, next_commands, plan, rendered};
pub(crate) use install::{PACKAGED_UNITS, POD, SERVICE, TIMER, timer_link};
#[cfg(test)]
pub(crate) use observe::Observed;
pub use observe::observe;
pub use remove::{InstalledSchedule, find_installed, plan_removal};
pub use telemetry::{Telemetry, last_saved, record_run};
