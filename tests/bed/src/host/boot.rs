//! Starts and kills the processes that hold a test host's namespaces.
//!
//! Invariant: the host's first process exits with the process that created the bed, and takes all
//! the others with it.

use std::ffi::OsStr;
use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use rustix::process::Signal;

use super::machine::Host;
use crate::host_init::HostSpec;
use crate::{clock, exec, proc, wait};

/// A start takes some 50 ms; on a machine busy with compilers much longer.
pub(super) const START_DEADLINE: Duration = Duration::from_secs(30);

/// The processes that hold the host's namespaces.
#[derive(Debug)]
pub(super) struct Boot {
    /// `unshare`, whose standard input is the pipe that keeps the host alive.
    unshare: Child,
    /// The host's PID 1, by its PID on the machine.
    pub(super) init: i32,
}

impl Host {
    /// Returns the command that starts a host without systemd.
    fn prepare_init(&self) -> Result<Command> {
        let ready = self.dir.join("ready");
        for stale in [&ready, &self.dir.join(clock::APPLIED)] {
            let _ = fs::remove_file(stale);
        }
        let spec = HostSpec {
            hostname: self.config.name.clone(),
            root: self.root(),
            directories: self.config.directories.clone(),
            ready,
        };
        let spec_path = self.dir.join("host.json");
        let spec = serde_json::to_vec(&spec).context("encode the host's description")?;
        fs::write(&spec_path, spec).context("write the host's description")?;
        let (program, arguments, environment) = self
            .program
            .parts(&["host-init", &spec_path.to_string_lossy()])?;
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net=/run/netns/{}", self.names.host(self.name())))
            .args(["--", "unshare", "--mount", "--uts", "--pid", "--fork"])
            .args(["--kill-child", "--mount-proc", "--propagation=private"])
            .arg("--")
            .arg(program)
            .args(arguments)
            .envs(environment);
        Ok(command)
    }

    /// Returns the host's PID 1 once commands can enter its namespaces.
    fn find_init(&self, unshare: &Child) -> Option<i32> {
        if self.has_systemd() {
            return self.systemd_pid();
        }
        let init = proc::children(id(unshare)).first().copied();
        init.filter(|_| self.dir.join("ready").exists())
    }

    pub(super) fn boot(&self) -> Result<Boot> {
        let mut command = if self.has_systemd() {
            self.prepare_boot()?
        } else {
            self.prepare_init()?
        };
        let log = self.open_log("host")?;
        command
            .stdin(Stdio::piped())
            .stdout(log.try_clone().context("share the host's log")?)
            .stderr(log);
        let mut unshare = command
            .spawn()
            .map_err(|error| exec::explain_start(&command, error))?;
        let started = wait::until("the host to be ready", START_DEADLINE, || {
            if let Some(status) = unshare.try_wait().context("query the status of unshare")? {
                return Ok(Err(anyhow!("unshare ended with {status}")));
            }
            self.find_init(&unshare).map(Ok).context("not yet")
        });
        match started.and_then(|inner| inner) {
            Ok(init) => Ok(Boot { unshare, init }),
            Err(error) => {
                let _ = unshare.kill();
                let _ = unshare.wait();
                Err(error.context(self.log("host")))
            }
        }
    }
}

impl Boot {
    /// Kills PID 1; the kernel kills the others, and `unshare` exits after the last of them.
    pub(super) fn kill(mut self, cgroup: &str) {
        // List them first: dead processes can't be found by their namespaces.
        let processes = proc::host_processes(self.init);
        proc::signal(self.init, Signal::KILL);
        while let Ok(None) = self.unshare.try_wait() {
            proc::wake_parents(&processes);
            crate::cgroups::thaw(|name| name == cgroup);
            std::thread::sleep(wait::POLL_INTERVAL);
        }
    }
}

/// Builds a command that runs in the namespaces of a host's first process. `ip netns exec` is not
/// used: it mounts a fresh /sys, which hides the control groups.
pub(crate) fn enter(init: i32, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("nsenter");
    command
        .arg(format!("--target={init}"))
        .args(["--net", "--mount", "--uts", "--pid", "--"])
        .arg(program);
    command
}

pub(super) fn id(child: &Child) -> i32 {
    i32::try_from(child.id()).unwrap_or(i32::MAX)
}
