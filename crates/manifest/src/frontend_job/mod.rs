//! Renders the static pod or systemd unit that runs `etcdha frontend run` on a node, and the files
//! that prepare its kernel.
//!
//! Invariant: the same configuration gives the same bytes, and the first line of every file marks
//! it as written by etcdha, so that it can be recognised later.

mod kernel;
mod pod;
#[cfg(test)]
mod tests;
mod unit;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

pub use kernel::{render_modules, render_sysctls};
pub use pod::{image_in, render_static_pod};
pub use unit::{program_in, render_unit};

/// The first line of every file.
const MARK: &str = "# Written by etcdha frontend; changes are lost when it is run again.\n";

/// Name of pod, container and unit.
pub const NAME: &str = "etcdha-frontend";

/// The settings of the pod or unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrontendJob {
    /// The image with the program, for the pod.
    pub image: String,
    /// The program: on the host for the unit, in the image for the pod.
    pub binary: PathBuf,
    /// The front end's configuration file. The pod mounts its whole directory, so that it sees a
    /// file that is renamed into place.
    pub config: PathBuf,
    /// The directory in which manual drains are stored.
    pub state: PathBuf,
    /// Where the controller serves `/healthz`.
    pub health: SocketAddr,
    /// True for a privileged pod, which can set the kernel's sysctls itself.
    pub privileged: bool,
}

/// Why the job can't be rendered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrontendJobError {
    /// A path that can't be mounted, or that systemd does not accept.
    #[error("{0:?} is not an absolute path without blanks, quotes and control characters")]
    Path(String),
    /// An invalid image reference.
    #[error("{0:?} is not a valid image: expected such as registry.example/etcdha:0.1.0")]
    Image(String),
}

/// True if this module generated the text.
pub fn is_ours(text: &[u8]) -> bool {
    text.starts_with(MARK.as_bytes())
}

/// The program and its arguments.
fn command(job: &FrontendJob) -> Result<[&str; 5], FrontendJobError> {
    let (binary, config) = (path(&job.binary)?, path(&job.config)?);
    // The old name of `frontend run`: the image or `--binary` may be of an earlier release.
    Ok([binary, "frontend", "run", "--config", config])
}

/// Validates a path and returns it as a string.
fn path(path: &Path) -> Result<&str, FrontendJobError> {
    let wrong = || FrontendJobError::Path(path.to_string_lossy().into_owned());
    let text = path.to_str().ok_or_else(wrong)?;
    let bad = |c: char| c.is_control() || c.is_whitespace() || "\"'\\".contains(c);
    let fits = text.starts_with('/') && !text.chars().any(bad);
    fits.then_some(text).ok_or_else(wrong)
}
