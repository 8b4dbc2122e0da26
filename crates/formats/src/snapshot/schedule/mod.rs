//! When scheduled snapshots are taken, and their metrics. No I/O.

mod cadence;
mod last_run;
mod metrics;
mod share;

pub use cadence::{Cadence, CadenceError};
pub use last_run::LastRun;
pub use metrics::Metrics;
pub use share::Share;
