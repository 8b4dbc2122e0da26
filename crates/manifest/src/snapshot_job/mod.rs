//! Renders what runs `etcdha snapshot schedule run`: a systemd service and timer, a CronJob, or a
//! static pod. It also renders the service of a continuous backup.
//!
//! Invariant: the same configuration gives the same bytes, and the first line of every file marks
//! it as written by etcdha, so that it can be recognised later.

mod pod;
mod systemd;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use etcdha_model::{ResourceList, hex};
pub use pod::{NAME as POD_NAME, render_cron_job, render_static_pod};
pub use systemd::{render_follower, render_units};

/// The first line of every file.
const MARK: &str =
    "# Written by etcdha snapshot schedule; changes are lost when it is run again.\n";

/// The second line of the units of a declared schedule.
const DECLARED: &str =
    "# It follows backup: in the cluster file, and is removed with that section.\n";

/// Where jobs record their last runs.
/// The directory in which the jobs record their runs.
pub const STATUS_DIR: &str = "/var/lib/etcdha/schedule/";

/// Number of hex digits in the name of a status file.
const STATUS_DIGITS: usize = 16;

/// The settings of a scheduled snapshot job.
#[derive(Clone, Debug)]
pub struct SnapshotJob {
    /// The program and its arguments; none is a secret.
    pub command: Vec<String>,
    /// The image with the program, for pods.
    pub image: String,
    /// `OnCalendar=` of the timer.
    pub on_calendar: String,
    /// `schedule` of the CronJob.
    pub cron: String,
    /// Maximum random delay of a run, in seconds.
    pub jitter_seconds: u64,
    /// Directories that are only read, such as that of the certificates.
    pub read: Vec<PathBuf>,
    /// Writable directories, which are created if missing.
    pub write: Vec<PathBuf>,
    /// Writable directories of other programs, such as that of node_exporter.
    pub write_foreign: Vec<PathBuf>,
    /// True if the cluster supports a CronJob's time zone (Kubernetes 1.25 and newer).
    pub has_time_zone: bool,
    /// The file with the store's credentials as variables, for the unit.
    pub environment_file: PathBuf,
    /// The Secret with the store's credentials as variables, for pods.
    pub secret: Option<String>,
    /// Where the metrics are served, for the pod's probe: address and port.
    pub metrics: Option<(String, u16)>,
    /// The pod's resource limits.
    pub limits: ResourceList,
    /// True if the cluster file declares it. Only units are marked as such.
    pub is_declared: bool,
}

/// Why the job can't be rendered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotJobError {
    /// A path that can't be mounted, or that systemd does not accept.
    #[error("{0:?} is not an absolute path without blanks and control characters")]
    Path(String),
    /// A temporary directory that is private to the service and deleted with it.
    #[error("{0:?} is a temporary directory, and the service gets a private one of that name")]
    Temporary(String),
}

/// True if this module generated the text.
pub fn is_ours(text: &str) -> bool {
    text.starts_with(MARK)
}

/// True if this module generated the text for a schedule that the cluster file declares.
pub fn is_declared(text: &str) -> bool {
    text.strip_prefix(MARK)
        .is_some_and(|rest| rest.starts_with(DECLARED))
}

/// Returns the status file of the job with this digest. A changed job gets another one, so the runs
/// of one are never credited to the other, whichever is installed or undone.
pub fn status_file(digest: &[u8; 32]) -> PathBuf {
    format!("{STATUS_DIR}{}.json", hex(&digest[..STATUS_DIGITS / 2])).into()
}

/// Returns the status file that an installed unit or manifest names.
pub fn status_file_in(text: &str) -> Option<PathBuf> {
    let (_, rest) = text.rsplit_once("--status-file")?;
    let digits = rest.split_once(STATUS_DIR)?.1.get(..STATUS_DIGITS)?;
    let is_hex = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hex.then(|| format!("{STATUS_DIR}{digits}.json").into())
}

/// Validates a path and returns it as a string.
fn path(path: &std::path::Path) -> Result<&str, SnapshotJobError> {
    let wrong = || SnapshotJobError::Path(path.to_string_lossy().into_owned());
    let text = path.to_str().ok_or_else(wrong)?;
    let fits = text.starts_with('/') && !text.chars().any(|c| c.is_control() || c.is_whitespace());
    fits.then_some(text).ok_or_else(wrong)
}
