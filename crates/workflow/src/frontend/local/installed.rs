//! Checks whether the front end's controller is installed on this host.

use std::path::PathBuf;

use etcdha_host::stat;
use etcdha_planner::frontend_files::{pod_path, unit_path};

/// Returns the static pod manifest or unit that starts the controller here, if one is installed.
/// Skips files that this user can't see.
pub fn controller_installed() -> Option<PathBuf> {
    [pod_path(), unit_path()]
        .into_iter()
        .find(|path| stat::is_file(path).unwrap_or(false))
}
