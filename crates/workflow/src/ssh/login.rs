//! Runs the system's `ssh` for a host.
//!
//! Most logins need no prompt, and one `ssh` in the background is enough. If that fails, a control
//! master prompts on the terminal and all further connections share it, so that the user is asked
//! only once.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, ChildStdout};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, mpsc};
use std::time::Duration;
use std::{env, thread};

use etcdha_host::process::{
    SupervisedChild, find_in_path, raise_open_files_limit, run_interactive,
};
use etcdha_host::{files, locked, stat};
use tempfile::TempDir;

use super::error::SshError;
use super::local::is_local_address;
use super::password::Passwords;
use super::program::Builds;
use super::scripts::MARKER;
use super::sources::Sources;

/// How long the user has to answer a prompt.
pub(super) const PROMPT_TIMEOUT: Duration = Duration::from_secs(300);

/// The name prefix of the directories that hold control sockets.
const CONTROL_DIR_PREFIX: &str = "etcdha-ssh-";

/// An empty control directory of this age is abandoned, since a prompt lasts five minutes at most.
const ABANDONED: Duration = Duration::from_secs(3600);

/// Most logins at a time through a jump host. By default its sshd begins to drop connections when
/// ten are not yet authenticated (`MaxStartups`). Direct logins each have their own sshd, so only
/// the threads of `parallel_map` limit them.
const MAX_LOGINS: usize = 8;

/// The pause before a dropped connection is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Turns off what the operator has configured for interactive logins, as scp does. Before OpenSSH
/// 7.6, `RemoteCommand` is unknown; the pattern replaces the operator's own, so it covers all.
const PLAIN_SESSION: [&str; 4] = [
    "IgnoreUnknown=*",
    "RemoteCommand=none",
    "ClearAllForwardings=yes",
    "PermitLocalCommand=no",
];

/// The operator's options for `ssh`.
#[derive(Clone, Debug)]
pub struct SshOptions {
    /// A different ssh client to use.
    pub command: Option<String>,
    /// Whether to accept the keys of unknown hosts.
    pub accept_new: bool,
    /// The idle timeout for a host.
    pub timeout: Duration,
}

/// What the logins of one command share.
pub(super) struct Client {
    pub(super) options: SshOptions,
    pub(super) passwords: Passwords,
    pub(super) builds: Builds,
    pub(super) sources: Arc<Sources>,
    /// How many logins are under way.
    active: Mutex<usize>,
    login_ended: Condvar,
    /// Held while `ssh` prompts on the terminal.
    terminal: Mutex<()>,
}

impl Client {
    pub(super) fn new(options: SshOptions) -> Self {
        Self {
            options,
            passwords: Passwords::default(),
            builds: Builds::default(),
            sources: Arc::default(),
            active: Mutex::new(0),
            login_ended: Condvar::new(),
            terminal: Mutex::new(()),
        }
    }

    /// Runs `login` once fewer than [`MAX_LOGINS`] others are under way, or at once if it is direct.
    /// Finding that out takes a process, so it is asked only if the login would have to wait.
    fn in_turn<R>(&self, is_direct: impl FnOnce() -> bool, login: impl FnOnce() -> R) -> R {
        let is_full = |active: &mut usize| *active >= MAX_LOGINS;
        let mut active = locked(&self.active);
        if is_full(&mut active) {
            drop(active);
            if is_direct() {
                return login();
            }
            active = locked(&self.active);
        }
        if let Ok(mut active) = self.login_ended.wait_while(active, is_full) {
            *active += 1;
        }
        let result = login();
        *locked(&self.active) -= 1;
        self.login_ended.notify_one();
        result
    }
}

/// True for a line of `ssh -G` that names a jump host or another proxy.
fn is_proxy(line: &str) -> bool {
    matches!(line.split_once(' '), Some(("proxyjump" | "proxycommand", proxy)) if proxy != "none")
}

/// True if the output of `ssh -G` shows a connection without a proxy. Other clients may print
/// nothing.
fn is_direct(configuration: &str) -> bool {
    let lines = || configuration.lines();
    lines().any(|line| line.starts_with("hostname ")) && !lines().any(is_proxy)
}

/// The ssh login to one host.
pub(super) struct Login {
    pub(super) destination: String,
    pub(super) client: Arc<Client>,
    /// The directory with the control socket, if the login needed a prompt.
    shared: Mutex<Option<TempDir>>,
}

/// The stdin of a running `ssh`. Dropping it ends the process.
pub(super) struct SshStdin {
    to: ChildStdin,
    _keep_alive: mpsc::Sender<()>,
}

impl Write for SshStdin {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.to.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

impl Login {
    pub(super) fn new(destination: &str, client: &Arc<Client>) -> Self {
        Self {
            destination: destination.to_owned(),
            client: Arc::clone(client),
            shared: Mutex::default(),
        }
    }

    /// Runs `work`, which logs in. It is repeated if the server dropped the connection, and after a
    /// login with prompts if that may help.
    pub(super) fn attempt<R>(
        &self,
        work: impl Fn(&Self) -> Result<R, SshError>,
    ) -> Result<R, SshError> {
        raise_open_files_limit();
        let is_direct = || self.configuration().is_some_and(|text| is_direct(&text));
        let result = self.client.in_turn(is_direct, || match work(self) {
            Err(error) if error.is_dropped() => {
                thread::sleep(RETRY_PAUSE);
                work(self)
            }
            result => result,
        });
        // Each further attempt with a wrong password counts towards locking the account.
        let is_rejected = |error: &SshError| error.is_denied() && Passwords::has_ssh_file();
        match result {
            Err(error)
                if error.may_need_prompt()
                    && !is_rejected(&error)
                    && File::open("/dev/tty").is_ok() =>
            {
                let _terminal = locked(&self.client.terminal);
                self.connect_interactively().and_then(|()| work(self))
            }
            result => result,
        }
    }

    /// Starts a command on the host, without prompting. The messages of `ssh` go to `output`.
    pub(super) fn start(
        &self,
        line: &str,
        output: &File,
    ) -> Result<(SshStdin, ChildStdout), SshError> {
        let (program, variables) = (
            self.program()?,
            self.client.passwords.askpass_environment()?,
        );
        let connect = format!("ConnectTimeout={}", self.connect_timeout());
        let no_prompt = if variables.is_empty() {
            "BatchMode=yes"
        } else {
            "NumberOfPasswordPrompts=1"
        };
        // Use the operator's shared connection if there is one, but don't leave a new one behind.
        let mut args = self.args(&["ControlMaster=no", &connect, no_prompt]);
        args.push(line.into());
        tracing::info!("{} {}", program.display(), self.destination);
        let output = output.try_clone().map_err(SshError::local)?;
        let ((sender, receiver), (_keep_alive, stdin_dropped)) = (mpsc::channel(), mpsc::channel());
        // A child is killed when the thread that started it exits, so it gets its own thread.
        thread::spawn(move || {
            match SupervisedChild::start_piped(&program, &args, &variables, &output) {
                Ok((ssh, to, from)) => {
                    drop(sender.send(Ok((SshStdin { to, _keep_alive }, from))));
                    // Nothing is ever sent: this returns when the `SshStdin` is dropped.
                    let _ = stdin_dropped.recv();
                    ssh.terminate();
                }
                Err(error) => drop(sender.send(Err(SshError::local(error)))),
            }
        });
        receiver.recv().map_err(SshError::local)?
    }

    /// Whether ssh's configuration sends this login away from this machine, through a proxy or to
    /// another address.
    pub(super) fn leads_elsewhere(&self) -> bool {
        let is_elsewhere = |line: &str| {
            let host = line.strip_prefix("hostname ");
            let address = host.and_then(|host| host.parse().ok());
            is_proxy(line) || address.is_some_and(|ip| !is_local_address(ip))
        };
        self.program().is_ok()
            && self
                .configuration()
                .is_none_or(|text| text.lines().any(is_elsewhere))
    }

    /// Returns the settings of this login, which `ssh -G` prints without connecting.
    fn configuration(&self) -> Option<String> {
        let args = ["-G", "--", self.destination.as_str()].map(OsString::from);
        let output = run_interactive(
            &self.program().ok()?,
            &args,
            &[],
            self.client.options.timeout,
        );
        Some(output.ok()?.stdout)
    }

    /// Connects with prompts on the terminal, and keeps the connection open as a control master.
    fn connect_interactively(&self) -> Result<(), SshError> {
        sweep(&env::temp_dir());
        let control_dir = tempfile::Builder::new()
            .prefix(CONTROL_DIR_PREFIX)
            .tempdir();
        *self.shared() = Some(control_dir.map_err(SshError::local)?);
        let mut args = self.args(&["ControlMaster=yes", "ControlPersist=60"]);
        args.push(format!("echo; echo {MARKER}").into());
        let output = run_interactive(
            &self.program()?,
            &args,
            &self.client.passwords.askpass_environment()?,
            PROMPT_TIMEOUT,
        );
        let output = output.map_err(SshError::local)?;
        if output.stdout.lines().any(|line| line.trim_end() == MARKER) {
            Ok(())
        } else {
            let last_line = output.stdout.lines().rfind(|line| !line.trim().is_empty());
            Err(SshError::of_ssh(
                &self.destination,
                &output.stderr,
                last_line,
            ))
        }
    }

    /// Closes the control master, if there is one.
    pub(super) fn close(&self) {
        let args = [vec!["-O".into(), "exit".into()], self.args(&[])].concat();
        if let (Some(_control_dir), Ok(program)) = (self.shared().take(), self.program()) {
            // Best effort: it would time out by itself.
            let _ = run_interactive(&program, &args, &[], Duration::from_secs(2));
        }
    }

    /// The arguments of `ssh`, up to and including the host.
    fn args(&self, options: &[&str]) -> Vec<OsString> {
        let options = options.iter().chain(&PLAIN_SESSION);
        let mut options: Vec<_> = options.map(ToString::to_string).collect();
        // Ends a write that an unresponsive host would block.
        options.push(format!("ServerAliveInterval={}", self.half_timeout()));
        if self.client.options.accept_new {
            options.push("StrictHostKeyChecking=accept-new".to_owned());
        }
        if let Some(control_dir) = &*self.shared() {
            options.push(format!("ControlPath={}/ssh", control_dir.path().display()));
        }
        let mut args = vec!["-T"];
        args.extend(options.iter().flat_map(|option| ["-o", option]));
        args.extend(["--", &self.destination]);
        args.into_iter().map(OsString::from).collect()
    }

    /// How many seconds a host that is off can cost. The default of 8 lets Linux try four times, as
    /// anything up to 15 would.
    fn connect_timeout(&self) -> u64 {
        (self.client.options.timeout.as_secs() * 2 / 5).max(2)
    }

    /// Half the timeout, in seconds.
    fn half_timeout(&self) -> u64 {
        (self.client.options.timeout.as_secs() / 2).max(2)
    }

    fn program(&self) -> Result<PathBuf, SshError> {
        find_program(self.client.options.command.as_deref())
    }

    fn shared(&self) -> MutexGuard<'_, Option<TempDir>> {
        locked(&self.shared)
    }
}

fn find_program(client: Option<&str>) -> Result<PathBuf, SshError> {
    let path = env::var_os("PATH");
    match client {
        None => find_in_path("ssh", path.as_deref()).ok_or(SshError::Missing {
            program: "ssh",
            package: "openssh-client",
        }),
        Some(client) if client.contains('/') && Path::new(client).is_file() => Ok(client.into()),
        Some(client) => find_in_path(client, path.as_deref())
            .ok_or_else(|| SshError::NoClient(client.to_owned())),
    }
}

/// Removes the control directories of killed runs, once they are too old to be in use. Such a
/// directory is empty, because its socket is gone.
fn sweep(directory: &Path) {
    let left = |path: &PathBuf| {
        let found = stat::at(path).ok().flatten();
        let modified = found.and_then(|found| found.modified);
        modified.is_some_and(|it| it.elapsed().is_ok_and(|age| age > ABANDONED))
    };
    let names = files::list(directory).unwrap_or_default().into_iter();
    let control_dirs = names.filter(|name| name.starts_with(CONTROL_DIR_PREFIX));
    for path in control_dirs.map(|name| directory.join(name)).filter(left) {
        // Best effort: another user's is not ours to remove.
        let _ = files::remove_empty_dir(&path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_login_that_is_known_to_be_direct_passes_the_limit() {
        let client = Client::new(SshOptions {
            command: None,
            accept_new: false,
            timeout: Duration::ZERO,
        });
        for (configuration, passes) in [
            ("hostname m1\nproxycommand none\n", true),
            ("hostname m1\nproxyjump gate\n", false),
            ("", false),
        ] {
            *locked(&client.active) = MAX_LOGINS;
            let is_direct = || {
                // Another login ends meanwhile, so that one that has to wait gets its turn.
                *locked(&client.active) -= 1;
                is_direct(configuration)
            };
            let is_counted = client.in_turn(is_direct, || *locked(&client.active) == MAX_LOGINS);
            assert_eq!(!is_counted, passes, "{configuration}");
        }
    }

    #[test]
    fn only_abandoned_control_dirs_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let old = std::time::SystemTime::now() - ABANDONED * 2;
        let make = |name: &str, socket: Option<&str>, is_old: bool| {
            let control_dir = dir.path().join(name);
            files::ensure_dir(&control_dir, 0o700).unwrap();
            if let Some(socket) = socket {
                files::write_new(control_dir.join(socket), b"", 0o600).unwrap();
            }
            if is_old {
                let control_dir = File::open(control_dir).unwrap();
                control_dir.set_modified(old).unwrap();
            }
        };
        make("etcdha-ssh-left", None, true);
        make("etcdha-ssh-new", None, false);
        make("etcdha-ssh-used", Some("ssh"), true);
        make("other", None, true);
        sweep(dir.path());
        let left = files::list(dir.path()).unwrap();
        assert_eq!(left, ["etcdha-ssh-new", "etcdha-ssh-used", "other"]);
    }
}
