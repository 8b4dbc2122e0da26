//! Isolates the machine's kernel settings and cgroups from a real kubelet.
//!
//! The kubelet changes sysctls, creates cgroups, and scans every existing cgroup; those of another
//! host's containers would cost it seconds each. So private files are mounted over the sysctls, and
//! one group in each hierarchy is mounted over the root group.
//!
//! Invariant: a host leaves nothing behind but groups with the slot's name, which are removed by
//! [`Host::kill_all`](super::Host::kill_all) or the slot's sweep.

use anyhow::{Context, Result};

use super::machine::Host;
use crate::{cgroups, exec};

/// What the kubelet sets before it runs pods (`setupKernelTunables` in its container manager).
const SYSCTLS: &str = "vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops \
                       kernel/keys/root_maxkeys kernel/keys/root_maxbytes";

/// Runs on the host. Arguments: the directory for the settings, their names, and the group's name.
const SCRIPT: &str = r#"set -e
directory=$1 settings=$2 group=$3
for setting in $settings; do
    own=$directory/$(echo "$setting" | tr / .)
    [ -e "$own" ] || cat "/proc/sys/$setting" >"$own"
    mount --bind "$own" "/proc/sys/$setting"
done
staging=$(mktemp -d /run/cgroup.XXXXXX)
seclude() {
    mkdir -p "$1/$group"
    # A group without processors and memory nodes takes no process (cgroups version 1).
    for resource in cpuset.cpus cpuset.mems; do
        if [ -e "$1/$group/$resource" ] && [ -z "$(cat "$1/$group/$resource")" ] && [ -e "$1/tasks" ]; then
            cat "$1/$resource" >"$1/$group/$resource"
        fi
    done
    # What the groups below may limit (version 2).
    if [ -e "$1/$group/cgroup.subtree_control" ]; then
        for controller in $(cat "$1/$group/cgroup.controllers"); do
            echo "+$controller" >"$1/$group/cgroup.subtree_control" || true
        done
    fi
    # Not on top of the old mount: runc reads the list of mounts from its beginning.
    mount --bind "$1/$group" "$staging"
    umount "$1"
    mount --bind "$staging" "$1"
    umount "$staging"
}
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    seclude /sys/fs/cgroup
else
    for hierarchy in /sys/fs/cgroup/*/; do
        [ -L "${hierarchy%/}" ] || seclude "${hierarchy%/}"
    done
fi
"#;

impl Host {
    /// Mounts the host's private sysctls and cgroups over the machine's.
    pub(super) fn isolate(&self, init: i32) -> Result<()> {
        let directory = self.dir.join("sysctl");
        std::fs::create_dir_all(&directory).context("make a directory for kernel settings")?;
        let mut command = self.command_in(init, "sh");
        command
            .args(["-c", SCRIPT, "seclude"])
            .arg(directory)
            .arg(SYSCTLS)
            .arg(self.names.cgroup(self.name()));
        exec::run(&mut command).context("hide the machine's settings and control groups")?;
        Ok(())
    }

    /// Removes the host's cgroups, which would not survive a real power failure. The processes in
    /// them are dead.
    pub(super) fn remove_cgroup(&self) {
        let group = self.names.cgroup(self.name());
        if let Err(error) = cgroups::remove(|name| name == group) {
            // The slot's sweep retries, and reports the error if it fails too.
            eprintln!("{} left control groups behind: {error:#}", self.name());
        }
    }
}
