//! Scheduled snapshots: installs the job's files, and reports on its runs.

mod host_files;
mod install;
mod observe;
mod telemetry;
#[cfg(test)]
mod tests;

pub use host_files::{HostFiles, HostFilesError};
#[cfg(test)]
pub(crate) use install::ScheduleHost;
pub use install::{InstallRequest, JobFile, next_commands, plan, rendered};
pub(crate) use install::{POD, SERVICE, TIMER};
#[cfg(test)]
pub(crate) use observe::Observed;
pub use observe::observe;
pub use telemetry::{Telemetry, last_saved, record_run};
