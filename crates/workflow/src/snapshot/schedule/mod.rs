//! Scheduled snapshots: installs and removes the job's files, and reports on its runs.

mod declared;
mod empty_start;
mod host_files;
mod install;
mod job;
mod observe;
mod remove;
mod request;
mod telemetry;
#[cfg(test)]
mod tests;

pub use declared::plan_leftovers;
pub use empty_start::last_before_empty_start;
#[cfg(test)]
use host_files::HostFiles;
pub use host_files::ScheduleError;
#[cfg(test)]
pub(crate) use install::ScheduleHost;
pub(crate) use install::{
    FOLLOWER, PACKAGED_UNITS, POD, SERVICE, TIMER, follower_link, timer_link,
};
pub use install::{InstallRequest, JobFile, next_commands, plan, rendered};
pub use job::{JobAccess, JobSettings, default_jitter};
#[cfg(test)]
pub(crate) use observe::Observed;
pub use observe::observe_all;
pub(crate) use remove::removal_from_leaving;
pub use remove::{InstalledSchedule, find_installed, plan_removal};
pub(crate) use remove::{pause, resumption};
pub use request::{ENVIRONMENT_FILE, METRICS_LISTEN, ScheduleRequest};
pub use telemetry::{Telemetry, last_run, last_saved, record_run};
