//! What do the scenes of every play share? Hosts, the operator's directory, and what prints.
//!
//! Invariant: what is shown as typed is what was run.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use super::show::Show;
use crate::bed::{Bed, BedConfig};
use crate::exec::{self, Output};
use crate::host::{Daemon, Host, HostConfig};
use crate::logins::open_logins;
use crate::program::Program;

/// Every host of the demo, in the order in which they become members.
pub(super) const HOSTS: [&str; 3] = ["m1", "m2", "m3"];

/// A host that only uses what runs on the others.
pub(super) const WORKER: &str = "w1";

/// The operator's machine. It has no path to the files of the others.
const LAPTOP: &str = "laptop";

/// What the scenes share, and the books of their play.
#[derive(Debug)]
pub(super) struct Stage<B> {
    /// What the play keeps books of. Its clients end before the hosts do.
    pub(super) books: B,
    /// The hosts.
    pub(super) bed: Bed,
    /// Where the operator works.
    pub(super) dir: PathBuf,
    /// What prints.
    pub(super) show: Show,
    etcdha: PathBuf,
    /// Where the operator's `ssh` is.
    home: PathBuf,
}

impl<B> Stage<B> {
    /// Makes the hosts and the operator's directory. `etcdha` is the program to show.
    pub(super) fn new(etcdha: &Path, books: B) -> Result<Stage<B>> {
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
        open_logins(&others, &home)?;
        for host in others {
            let mut hide = bed.host(LAPTOP).command("mount")?;
            exec::run(
                hide.args(["-t", "tmpfs", "-o", "ro", "tmpfs"])
                    .arg(host.root()),
            )?;
        }
        Ok(Stage {
            books,
            bed,
            dir,
            show: Show::default(),
            etcdha,
            home,
        })
    }

    /// Returns a host by its name.
    pub(super) fn host(&self, name: &str) -> &Host {
        self.bed.host(name)
    }

    /// The cluster file, read from the first host: the others are named in flags.
    pub(super) async fn discover(&self, more: &str) -> Result<()> {
        let member = |name: &&str| format!("--member {name}={}", self.host(name).address());
        let members: Vec<_> = HOSTS[1..].iter().map(member).collect();
        let words = format!("kubeadm discover m1 {}", members.join(" "));
        let typed = format!("etcdha {words} \\\n    {more}");
        let mut command = self.etcdha_command(&format!("{words} {more}"))?;
        self.run(0, &typed, &mut command).await?;
        self.show.say("Without its comments the file says:");
        let line = "grep -vE '^ *(#|$)' etcdha.yaml";
        self.shell(line).await
    }

    /// Says which hosts there are.
    pub(super) fn introduce_hosts(&self) {
        let hosts = HOSTS.map(|name| format!("{name} ({})", self.host(name).address()));
        self.show.say(format!("Three hosts: {}.", hosts.join(", ")));
    }

    /// Runs etcdha in the operator's directory with the demo's own terminal, as it is typed, and
    /// demands an exit code.
    pub(super) async fn etcdha(&self, code: i32, arguments: &str) -> Result<()> {
        let typed = format!("etcdha {arguments}");
        self.run(code, &typed, &mut self.etcdha_command(arguments)?)
            .await
    }

    /// Runs etcdha there, unseen, and returns what it left.
    pub(super) async fn ask_etcdha(&self, arguments: &str) -> Result<Output> {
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

    /// A program on the operator's machine, in the operator's directory.
    pub(super) fn on_laptop(&self, program: impl AsRef<Path>) -> Result<Command> {
        let mut command = without_settings(self.host(LAPTOP).command("env")?);
        command.arg("--chdir").arg(&self.dir).arg(program.as_ref());
        command.env("ETCDHA_STATE_DIR", "state");
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::split_paths(&path);
        // Names of directories that a PATH can hold.
        if let Ok(path) = std::env::join_paths([self.home.clone()].into_iter().chain(path)) {
            command.env("PATH", path);
        }
        Ok(Command::from(command))
    }

    /// Runs etcdha on a host with the demo's own terminal, as it is typed there; it must succeed.
    pub(super) async fn etcdha_on(&self, host: &str, arguments: &str) -> Result<()> {
        let typed = format!("{host}: etcdha {arguments}");
        let command = self.command_on(host, arguments)?;
        self.run(0, &typed, &mut Command::from(command)).await
    }

    /// Runs etcdha on a host, unseen, and returns what it left.
    pub(super) fn ask_etcdha_on(&self, host: &str, arguments: &str) -> Result<Output> {
        exec::capture(&mut self.command_on(host, arguments)?)
    }

    /// Starts an etcdha that stays on a host, as it is typed there, with what it says in the log `name`.
    pub(super) fn etcdha_daemon(&self, host: &str, name: &str, arguments: &str) -> Result<Daemon> {
        self.show.typed(&format!("{host}: etcdha {arguments} &"));
        let etcdha = self.etcdha.to_string_lossy();
        let words: Vec<_> = [&*etcdha].into_iter().chain(arguments.split(' ')).collect();
        self.host(host).spawn(name, &words)
    }

    fn command_on(&self, host: &str, arguments: &str) -> Result<std::process::Command> {
        let mut command = without_settings(self.host(host).command(&self.etcdha)?);
        command.args(arguments.split(' '));
        Ok(command)
    }

    /// Runs a line of shell there, as it is typed; it must succeed.
    pub(super) async fn shell(&self, line: &str) -> Result<()> {
        self.run(0, line, self.on_laptop("sh")?.args(["-c", line]))
            .await
    }

    /// Runs a command there, shows it as `typed`, and demands an exit code.
    pub(super) async fn run(&self, code: i32, typed: &str, command: &mut Command) -> Result<()> {
        self.show.typed(typed);
        command
            .current_dir(&self.dir)
            .stdin(Stdio::null())
            .stderr(std::io::stdout())
            .kill_on_drop(true);
        let status = command
            .status()
            .await
            .with_context(|| format!("run {typed}"))?;
        ensure!(
            status.code() == Some(code),
            "{typed} ended with {status}, expected exit status {code}"
        );
        Ok(())
    }
}

/// What the demo's caller tells an etcdha of their own is not for these.
fn without_settings(mut command: std::process::Command) -> std::process::Command {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("ETCDHA_") {
            command.env_remove(name);
        }
    }
    command
}
