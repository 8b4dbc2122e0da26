//! How does an operator reach the hosts? By ssh: Debian's own sshd answers on each, and a key of the operator's opens it.

use std::fmt::Write as _;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::debs::require_tool;
use crate::exec;
use crate::host::Host;

/// Lets an operator into the hosts. In `home` there is an `ssh` then that knows them by their names, with its key `login`, its
/// `config` and the hosts that are `known`.
///
/// # Errors
/// `ssh-keygen` or sshd is missing, or a server does not start.
pub fn open_logins(hosts: &[&Host], home: &Path) -> Result<()> {
    require_tool("ssh-keygen", "openssh-client")?;
    let place = home.display();
    let mut key = Command::new("ssh-keygen");
    key.args(["-q", "-t", "ecdsa", "-N", "", "-f"]);
    exec::run(key.arg(home.join("login")))?;
    let (mut config, mut known) = (String::new(), String::new());
    for host in hosts {
        let (name, address) = (host.name(), host.address());
        known += &format!("{name} {}", host.open_login(home)?);
        let _ = write!(
            config,
            "Host {name}\n HostName {address}\n HostKeyAlias {name}\n"
        );
    }
    // What ssh and sshd agree on by themselves costs more than most commands that go through it.
    let _ = write!(
        config,
        "Host *\n KexAlgorithms ecdh-sha2-nistp256\n Ciphers aes128-gcm@openssh.com\n User root\n IdentityFile {place}/login\n IdentitiesOnly yes\n UserKnownHostsFile {place}/known\n"
    );
    let ssh = format!("#!/bin/sh\nexec /usr/bin/ssh -F {place}/config \"$@\"\n");
    for (name, text) in [("config", config), ("known", known), ("ssh", ssh)] {
        fs::write(home.join(name), text).with_context(|| format!("write {place}/{name}"))?;
    }
    let mode = Permissions::from_mode(0o755);
    fs::set_permissions(home.join("ssh"), mode).context("make ssh a program")
}
