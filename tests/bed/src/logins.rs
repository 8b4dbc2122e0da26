//! Sets up ssh access for an operator: Debian's sshd on each host, and a key that it accepts.

use std::fmt::Write as _;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::debs::require_tool;
use crate::exec;
use crate::host::Host;

/// Gives an operator ssh access to the hosts. Writes to `home` an `ssh` wrapper that knows them by
/// name, with its key `login`, its `config` and its known-hosts file `known`.
///
/// # Errors
/// `ssh-keygen` or sshd is missing, or a server does not start.
pub fn set_up_ssh(hosts: &[&Host], home: &Path) -> Result<()> {
    require_tool("ssh-keygen", "openssh-client")?;
    let directory = home.display();
    let mut key = Command::new("ssh-keygen");
    key.args(["-q", "-t", "ecdsa", "-N", "", "-f"]);
    exec::run(key.arg(home.join("login")))?;
    let (mut config, mut known) = (String::new(), String::new());
    for host in hosts {
        let (name, address) = (host.name(), host.address());
        known += &format!("{name} {}", host.start_sshd(home)?);
        let _ = write!(
            config,
            "Host {name}\n HostName {address}\n HostKeyAlias {name}\n"
        );
    }
    // The algorithms that ssh and sshd negotiate by default cost more than most of the commands.
    let _ = write!(
        config,
        "Host *\n KexAlgorithms ecdh-sha2-nistp256\n Ciphers aes128-gcm@openssh.com\n User root\n IdentityFile {directory}/login\n IdentitiesOnly yes\n UserKnownHostsFile {directory}/known\n"
    );
    let ssh = format!("#!/bin/sh\nexec /usr/bin/ssh -F {directory}/config \"$@\"\n");
    for (name, text) in [("config", config), ("known", known), ("ssh", ssh)] {
        fs::write(home.join(name), text).with_context(|| format!("write {directory}/{name}"))?;
    }
    let mode = Permissions::from_mode(0o755);
    fs::set_permissions(home.join("ssh"), mode).context("make ssh a program")
}
