//! Removes the cgroups that containers on test hosts leave behind.
//!
//! Each host with a real kubelet has one group in every hierarchy of the machine, which serves as
//! its root group: see `host/isolation.rs`.
//!
//! Invariant: only empty groups can be removed, so no running container is affected.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};

use crate::wait;

/// Mount point of the cgroup file system.
const ROOT: &str = "/sys/fs/cgroup";
/// How long killed processes may take to leave their groups.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Recursively removes the machine's cgroups whose names match `owned`.
pub(crate) fn remove(owned: impl Fn(&str) -> bool) -> Result<()> {
    // cgroups(7): with version 1 each hierarchy is a directory here, with version 2 there is one.
    let mut hierarchies = subdirectories(Path::new(ROOT));
    hierarchies.push(PathBuf::from(ROOT));
    for group in hierarchies.iter().flat_map(|path| subdirectories(path)) {
        let name = group.file_name().and_then(|name| name.to_str());
        if name.is_some_and(&owned) {
            wait::until("a control group to be empty", TIMEOUT, || {
                remove_tree(&group)
            })?;
        }
    }
    Ok(())
}

/// Thaws the cgroups whose names match `owned`. runc freezes a container for a moment while it starts
/// it. If the host is killed then, cgroup v1 keeps that process from ever exiting.
pub(crate) fn thaw(owned: impl Fn(&str) -> bool) {
    let mut groups = subdirectories(&Path::new(ROOT).join("freezer"));
    groups.retain(|group| {
        group
            .file_name()
            .and_then(|name| name.to_str())
            .is_some_and(&owned)
    });
    while let Some(group) = groups.pop() {
        // The group may be gone by now.
        let _ = fs::write(group.join("freezer.state"), "THAWED");
        groups.extend(subdirectories(&group));
    }
}

fn remove_tree(group: &Path) -> Result<()> {
    for below in subdirectories(group) {
        remove_tree(&below)?;
    }
    match fs::remove_dir(group) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| format!("remove {}", group.display()))
        }
        _ => Ok(()),
    }
}

fn subdirectories(directory: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(directory) else {
        return Vec::new();
    };
    entries
        .flatten()
        // Version 1 links hierarchies that are mounted together, such as cpu to cpu,cpuacct.
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| entry.path())
        .collect()
}
