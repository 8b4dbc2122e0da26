//! `snapshot drill`: tests a backup. Restores a snapshot into a scratch directory, boots a real
//! etcd from it, and compares the server's contents with the file's.
//!
//! Invariant: nothing is written outside the scratch directory, and neither the directory nor etcd
//! outlives the run; the next run cleans up after a killed one. No other user can reach the etcd:
//! it listens only on loopback and requires a certificate from a CA that exists only for this run.

mod certificates;
mod choose;
mod compare;
mod metrics;
mod observe;
mod plan;
mod program;
mod run;
mod server;
mod spot;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

pub use choose::choose;
pub(crate) use metrics::last_drill;
pub use metrics::{DrillOutcome, write_metrics};
pub use observe::observe;
pub use plan::{DrillPlan, plan};
pub use program::{EtcdProgram, find_program};
pub use run::{DrillError, DrillEvents, DrillResult, Phase, drill};
pub(crate) use server::ServerError;
pub(crate) use server::{BootOptions, Server};
pub use spot::SpotKey;

/// The name prefix of scratch directories.
const NAME: &str = "etcdha-drill";

/// The parameters of `snapshot drill`.
#[derive(Clone, Debug)]
pub struct DrillRequest {
    /// The etcd binary to boot; if `None`, it is looked up in `search`.
    pub etcd: Option<PathBuf>,
    /// The directories to search for it, as in `PATH`.
    pub search: Option<OsString>,
    /// Keys that must be present.
    pub spot_keys: Vec<SpotKey>,
    /// Where the scratch directory is made.
    pub scratch: PathBuf,
    /// Timeout for everything except reading the file.
    pub deadline: Duration,
}
