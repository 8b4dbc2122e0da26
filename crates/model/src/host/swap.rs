//! What turns swap on at boot, and whether the kubelet accepts it.

use std::path::PathBuf;

/// What a kubelet does on a host with swap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum SwapPolicy {
    /// It does not start.
    #[default]
    Fails,
    /// It runs.
    Allowed,
    /// Unknown, because this configuration file is invalid.
    Unknown(String),
}

/// True for a line of `fstab(5)` that enables swap at boot.
pub fn is_swap_line(line: &str) -> bool {
    let mut fields = line.split_whitespace();
    let (device, kind, options) = (fields.next(), fields.nth(1), fields.next());
    let is_wanted = !options.is_some_and(|all| all.split(',').any(|one| one == "noauto"));
    device.is_some_and(|device| !device.starts_with('#')) && kind == Some("swap") && is_wanted
}

/// A drop-in's condition that never holds. Unlike a mask, it also works for a unit in `/etc`.
pub const CONDITION_NEVER: &str = "!/";

/// Returns the path and the settings of the drop-in that keeps a unit from starting.
pub fn swap_drop_in(unit: &str) -> (PathBuf, String) {
    let path = format!("/etc/systemd/system/{unit}.d/90-etcdha-node.conf");
    (
        path.into(),
        format!("[Unit]\nConditionPathExists={CONDITION_NEVER}\n"),
    )
}
