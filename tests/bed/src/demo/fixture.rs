//! The fixture that all demos share: hosts, the operator's directory, and the printer.
//!
//! Invariant: the command line that is printed is the one that is run.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use super::show::Show;
use crate::bed::{Bed, BedConfig};
use crate::exec::{self, Output};
use crate::host::{Daemon, Host, HostConfig};
use crate::logins::set_up_ssh;
use crate::operator::Operator;
use crate::program::Program;

/// Every host of the demo, in the order in which they become members.
pub(super) const HOSTS: [&str; 3] = ["m1", "m2", "m3"];

/// A host that only uses what runs on the others.
pub(super) const WORKER: &str = "w1";

/// The workers that join the Kubernetes demo later, each while one of the masters is off.
pub(super) const LATE_WORKERS: [&str; 3] = ["w2", "w3", "w4"];

/// The operator's machine. It has no access to the files of the other hosts.
const LAPTOP: &str = "laptop";

/// What the scenes share, and the history of their demo.
#[derive(Debug)]
pub(super) struct Fixture<B> {
    /// What the demo records. Its clients are dropped before the hosts.
    pub(super) history: B,
    /// The hosts.
    pub(super) bed: Bed,
    /// The operator's working directory.
    pub(super) dir: PathBuf,
    /// Prints the demo's output.
    pub(super) show: Show,
    etcdha: PathBuf,
    login: Login,
}

/// Who runs etcdha on the laptop.
#[derive(Debug)]
enum Login {
    /// Root, with the `ssh` in this directory.
    Root(PathBuf),
    /// An ordinary user, with sudo on the hosts.
    User(Operator),
}

impl<B> Fixture<B> {
    /// Creates the hosts and the operator's directory. `etcdha` is the binary to demonstrate.
    pub(super) fn new(etcdha: &Path, history: B) -> Result<Fixture<B>> {
        let found = etcdha.canonicalize();
        let etcdha = found.with_context(|| format!("find {}", etcdha.display()))?;
        let bed = Bed::new(
            BedConfig::new(Program::current())
                .hosts(HOSTS)
                .host(HostConfig::named(WORKER).private("/etc/etcdha"))
                .hosts([LAPTOP]),
        )?;
        let dir = bed.scratch()?;
        let home = dir.join(".ssh");
        fs::create_dir(&home).context("make the operator's directory")?;
        let others: Vec<_> = bed
            .hosts()
            .iter()
            .filter(|it| it.name() != LAPTOP)
            .collect();
        set_up_ssh(&others, &home)?;
        for host in others {
            let mut hide = bed.host(LAPTOP).command("mount")?;
            exec::run(
                hide.args(["-t", "tmpfs", "-o", "ro", "tmpfs"])
                    .arg(host.root()),
            )?;
        }
        Ok(Fixture {
            history,
            bed,
            dir,
            show: Show::default(),
            etcdha,
            login: Login::Root(home),
        })
    }

    /// The same with hosts that boot systemd, and an operator who is not root.
    pub(super) fn with_systemd(etcdha: &Path, history: B) -> Result<Fixture<B>> {
        let bed = Bed::new(
            BedConfig::new(Program::current())
                .systemd_hosts(&HOSTS)
                .systemd_hosts(&[WORKER])
                .systemd_hosts(&LATE_WORKERS)
                .host(HostConfig::workstation(LAPTOP)),
        )?;
        let operator = Operator::new(&bed, LAPTOP, etcdha)?;
        Ok(Fixture {
            history,
            dir: operator.path(""),
            show: Show::default(),
            etcdha: "etcdha".into(),
            login: Login::User(operator),
            bed,
        })
    }

    /// Returns a host by its name.
    pub(super) fn host(&self, name: &str) -> &Host {
        self.bed.host(name)
    }

    /// Discovers the cluster file from the first host; the other hosts are given as flags.
    pub(super) async fn discover(&self, more: &str) -> Result<()> {
        let member = |name: &&str| format!("--member {name}={}", self.host(name).address());
        let members: Vec<_> = HOSTS[1..].iter().map(member).collect();
        let args = format!("discover m1 {}", members.join(" "));
        let typed = format!("etcdha {args} \\\n    {more}");
        let mut command = self.etcdha_command(&format!("{args} {more}"))?;
        self.run(0, &typed, &mut command).await?;
        if !self.show.is_verbose {
            return Ok(());
        }
        self.show.say("Without its comments the file says:");
        let line = "grep -vE '^ *(#|$)' etcdha.yaml";
        self.shell(line).await
    }

    /// Prints the hosts and their addresses.
    pub(super) fn introduce_hosts(&self) {
        let hosts = HOSTS.map(|name| format!("{name} ({})", self.host(name).address()));
        self.show.say(format!("Three hosts: {}.", hosts.join(", ")));
    }

    /// Prints and runs an etcdha command in the operator's directory, on the demo's own terminal,
    /// and checks its exit code.
    pub(super) async fn etcdha(&self, code: i32, arguments: &str) -> Result<()> {
        let typed = format!("etcdha {arguments}");
        self.run(code, &typed, &mut self.etcdha_command(arguments)?)
            .await
    }

    /// Runs etcdha there without printing anything, and returns its output.
    pub(super) async fn capture_etcdha(&self, arguments: &str) -> Result<Output> {
        let mut command = self.etcdha_command(arguments)?;
        command.current_dir(&self.dir).stdin(Stdio::null());
        let output = command.kill_on_drop(true).output().await;
        let output = output.with_context(|| format!("run etcdha {arguments}"))?;
        Ok(Output::from(output))
    }

    fn etcdha_command(&self, arguments: &str) -> Result<Command> {
        let mut command = self.on_laptop(&self.etcdha)?;
        command.args(arguments.split(' '));
        Ok(command)
    }

    /// Builds a command that runs on the operator's machine, in the operator's directory.
    pub(super) fn on_laptop(&self, program: impl AsRef<Path>) -> Result<Command> {
        let home = match &self.login {
            Login::Root(home) => home,
            Login::User(operator) => {
                let mut command = operator.command(program.as_ref());
                let is_for_terminal = |name: &OsString| name == "TERM" || name == "NO_COLOR";
                command.envs(std::env::vars_os().filter(|(name, _)| is_for_terminal(name)));
                return Ok(Command::from(command));
            }
        };
        let mut command = without_settings(self.host(LAPTOP).command("env")?);
        command.arg("--chdir").arg(&self.dir).arg(program.as_ref());
        command.env("ETCDHA_STATE_DIR", "state");
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::split_paths(&path);
        // Can't fail: all of these directory names are valid in a PATH.
        if let Ok(path) = std::env::join_paths([home.clone()].into_iter().chain(path)) {
            command.env("PATH", path);
        }
        Ok(Command::from(command))
    }

    /// Prints and runs an etcdha command on a host, on the demo's own terminal. It must succeed.
    pub(super) async fn etcdha_on(&self, host: &str, arguments: &str) -> Result<()> {
        let typed = format!("{host}: etcdha {arguments}");
        let command = self.command_on(host, arguments)?;
        self.run(0, &typed, &mut Command::from(command)).await
    }

    /// Runs etcdha on a host without printing anything, and returns its output.
    pub(super) fn capture_etcdha_on(&self, host: &str, arguments: &str) -> Result<Output> {
        exec::capture(&mut self.command_on(host, arguments)?)
    }

    /// Prints and starts a long-running etcdha command on a host, with its output in the log
    /// `name`.
    pub(super) fn etcdha_daemon(&self, host: &str, name: &str, arguments: &str) -> Result<Daemon> {
        self.show
            .command_line(&format!("{host}: etcdha {arguments} &"));
        let etcdha = self.etcdha.to_string_lossy();
        let args: Vec<_> = [&*etcdha].into_iter().chain(arguments.split(' ')).collect();
        self.host(host).spawn(name, &args)
    }

    fn command_on(&self, host: &str, arguments: &str) -> Result<std::process::Command> {
        let mut command = without_settings(self.host(host).command(&self.etcdha)?);
        command.args(arguments.split(' '));
        Ok(command)
    }

    /// Prints and runs a shell command on the operator's machine. It must succeed.
    pub(super) async fn shell(&self, line: &str) -> Result<()> {
        self.run(0, line, self.on_laptop("sh")?.args(["-c", line]))
            .await
    }

    /// Runs a command there, prints it as `typed`, and checks its exit code.
    pub(super) async fn run(&self, code: i32, typed: &str, command: &mut Command) -> Result<()> {
        self.show.command_line(typed);
        command
            .current_dir(&self.dir)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        if self.show.is_verbose {
            command.stderr(std::io::stdout());
        } else {
            command.stdout(Stdio::piped()).stderr(Stdio::piped());
        }
        let ended = async { command.spawn()?.wait_with_output().await };
        let output = Output::from(ended.await.with_context(|| format!("run {typed}"))?);
        ensure!(
            output.status.code() == Some(code),
            "{typed} ended with {}, expected exit status {code}\n{}{}",
            output.status,
            output.stdout,
            output.stderr
        );
        self.show.result(&output.stdout);
        Ok(())
    }
}

/// Removes the caller's `ETCDHA_*` variables, which are not meant for the demo's etcdha.
fn without_settings(mut command: std::process::Command) -> std::process::Command {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("ETCDHA_") {
            command.env_remove(name);
        }
    }
    command
}
