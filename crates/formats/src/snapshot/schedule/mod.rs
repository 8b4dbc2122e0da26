//! When scheduled snapshots are taken, and their metrics. No I/O.

mod follower_status;
mod last_run;
mod metrics;
mod share;

pub use etcdha_model::{Cadence, CadenceError};
pub use follower_status::FollowerStatus;
pub use last_run::LastRun;
pub use metrics::Metrics;
pub use share::Share;
