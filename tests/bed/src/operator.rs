//! An operator who is not root, on a machine of their own, with ssh and sudo on the other hosts.
//!
//! Invariant: the operator has no access to the files of the other hosts, and etcdha gets no
//! setting from the environment.

use std::ffi::OsStr;
use std::fmt::Write as _;
use std::fs;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use crate::bed::Bed;
use crate::exec;
use crate::host::Host;

/// The account that every host with systemd has. It may run anything with sudo.
const USER: &str = "admin";
const USER_ID: u32 = 1000;
const HOME: &str = "/home/admin";

/// The user `admin` on one host, whose `ssh` knows the other hosts by name and by address.
#[derive(Debug, Clone)]
pub struct Operator {
    init: i32,
    home: PathBuf,
}

impl Operator {
    /// Installs `etcdha` on the host `name` (see
    /// [`HostConfig::workstation`](crate::HostConfig::workstation)), and lets its user log in to
    /// all other hosts with systemd. That host must stay up.
    ///
    /// # Errors
    /// The host is down, or a file can't be written.
    pub fn new(bed: &Bed, name: &str, etcdha: &Path) -> Result<Operator> {
        let own = bed.host(name);
        let operator = Operator {
            init: own.init()?,
            home: own.path(HOME),
        };
        let program = own.path("/usr/local/bin/etcdha");
        exec::run(Command::new("install").arg(etcdha).arg(program))?;
        let mut keygen = operator.command("ssh-keygen");
        let key = format!("{HOME}/.ssh/id_ed25519");
        exec::run(keygen.args(["-q", "-t", "ed25519", "-N", "", "-f", &key]))?;
        let public = fs::read_to_string(operator.path(".ssh/id_ed25519.pub"))?;
        let (mut config, mut known) = (String::new(), String::new());
        let is_node = |host: &&Host| host.has_systemd() && host.name() != name;
        for host in bed.hosts().iter().filter(is_node) {
            host.write(&format!("{HOME}/.ssh/authorized_keys"), &public)?;
            let key = fs::read_to_string(host.path("/etc/ssh/ssh_host_ed25519_key.pub"))?;
            write!(known, "{} {key}", host.address())?;
            writeln!(config, "Host {}\n HostName {}", host.name(), host.address())?;
        }
        // The default key exchange takes more processor time than most commands.
        config += "Host *\n KexAlgorithms curve25519-sha256\n";
        operator.write(".ssh/config", &config)?;
        operator.write(".ssh/known_hosts", &known)?;
        Ok(operator)
    }

    /// Returns a command that runs as the operator, in their home directory. The child process is
    /// the program itself, so signals reach it.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        // Entering the PID namespace would take a fork. Outside of it, /proc must be mounted again.
        command
            .arg(format!("--target={}", self.init))
            .args(["--net", "--mount", "--uts", "--ipc", "--"])
            .args(["unshare", "--mount-proc", "--propagation=slave", "--"])
            .args(["setpriv", "--reuid", USER, "--regid", USER, "--init-groups"])
            .args(["--", "env", "--chdir", HOME])
            .arg(program)
            .env_clear()
            .env("PATH", "/usr/local/bin:/usr/bin:/bin")
            .envs([("HOME", HOME), ("USER", USER), ("LANG", "C.UTF-8")])
            .stdin(Stdio::null());
        command
    }

    /// Returns the command that runs etcdha as the operator.
    pub fn etcdha(&self, arguments: &[&str]) -> Command {
        let mut command = self.command("etcdha");
        command.args(arguments);
        command
    }

    /// Returns the path on the machine of a file in the operator's home directory.
    pub fn path(&self, file: &str) -> PathBuf {
        self.home.join(file)
    }

    /// Writes a file in the operator's home directory, owned by them.
    ///
    /// # Errors
    /// It can't be written.
    pub fn write(&self, file: &str, text: &str) -> Result<()> {
        let path = self.path(file);
        fs::write(&path, text)
            .and_then(|()| chown(&path, Some(USER_ID), Some(USER_ID)))
            .with_context(|| format!("write {}", path.display()))
    }
}
