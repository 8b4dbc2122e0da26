//! The front end's controller: health-checks the servers behind the virtual addresses and keeps the
//! kernel in sync.
//!
//! `health` decides from probe results which servers get connections; it is pure and takes the time
//! as an argument. `probe` checks one server repeatedly, independently of the others. `run`
//! connects both to the kernel and publishes its state in `status`, which `telemetry` serves over
//! HTTP.

mod build_report;
mod connection_counts;
mod drift_source;
mod event;
pub(crate) mod health;
mod history;
mod kernel_watch;
mod metrics;
mod page;
mod probe;
mod probe_stats;
mod reconcile;
pub mod report;
mod run;
mod status;
mod telemetry;
mod vip_probe;
mod vip_prober;

pub use event::Event;
pub use run::{Change, ControllerConfig, Drained, StatusOutput, change_channel, run};
pub use status::SharedStatus;
pub use telemetry::fetch_status;
