//! Scheduled snapshots: reads what the hosts have of a job, and reports on its runs.

mod declare;
mod empty_start;
mod observe;
mod telemetry;

pub use declare::{Declaration, declare_encrypted};
pub use empty_start::last_before_empty_start;
pub use observe::{
    add_leftovers, find_installed, observe_members, observe_members_after_edit,
    observe_this_machine,
};
pub(crate) use observe::{installed_recipients, observe_bare_hosts};
pub use telemetry::{Telemetry, last_run, last_saved, record_run};
