//! How the system's `ssh` is called for a host.
//!
//! Most logins need no question: one `ssh` in the background is all they take. Where that fails, a first connection asks on the
//! terminal, and all others go through it, so that nobody is asked twice.

use std::env;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, ChildStdout};
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use super::error::SshError;
use super::password::for_ssh;
use super::shell_lines::MARK;
use crate::sys::process::{Kept, find_in_path, run_connected};
use crate::sys::{at_once, files, look};

/// Longest time for a person to answer.
pub(super) const ANSWER: Duration = Duration::from_secs(300);

/// What the places begin with where connections are shared.
const PLACE: &str = "etcdha-ssh-";

/// An empty place of this age belongs to no run any more: a person has five minutes to answer ssh.
const ABANDONED: Duration = Duration::from_secs(3600);

/// What an operator has said about `ssh`.
#[derive(Clone, Debug)]
pub struct Wish {
    /// Another client.
    pub command: Option<String>,
    /// True where hosts are accepted that it does not know yet.
    pub accept_new: bool,
    /// How long a host may be silent.
    pub timeout: Duration,
}

/// The way into one host.
pub(super) struct Login {
    pub(super) destination: String,
    pub(super) wish: Wish,
    /// Holds the socket of the connection for which somebody was asked.
    shared: Mutex<Option<TempDir>>,
}

/// What is said to a running `ssh`, which ends with this.
pub(super) struct Talk {
    to: ChildStdin,
    _is_wanted: mpsc::Sender<()>,
}

impl Write for Talk {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.to.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

/// Does something on all hosts at once. Those that want an answer first ask for it, one after the other.
pub(super) fn on_all<R: Send>(
    logins: &[Login],
    work: impl Fn(&Login) -> Result<R, SshError> + Sync,
) -> Vec<Result<R, SshError>> {
    let again = |(login, done): (&Login, Result<R, SshError>)| match done {
        Err(error) if error.may_be_asked() && File::open("/dev/tty").is_ok() => {
            login.ask().and_then(|()| work(login))
        }
        done => done,
    };
    logins
        .iter()
        .zip(at_once(logins, &work))
        .map(again)
        .collect()
}

impl Login {
    pub(super) fn new(destination: &str, wish: &Wish) -> Self {
        Self {
            destination: destination.to_owned(),
            wish: wish.clone(),
            shared: Mutex::default(),
        }
    }

    /// Starts a line there, without a question. What `ssh` itself says goes to `output`.
    pub(super) fn start(&self, line: &str, output: &File) -> Result<(Talk, ChildStdout), SshError> {
        let (program, variables) = (self.program()?, for_ssh()?);
        let connect = format!("ConnectTimeout={}", self.half_timeout());
        let unasked = match variables.is_empty() {
            true => "BatchMode=yes",
            false => "NumberOfPasswordPrompts=1",
        };
        // A connection that the operator shares is used, and none is left behind.
        let mut words = self.words(&["ControlMaster=no", &connect, unasked]);
        words.push(line.into());
        tracing::info!("{} {}", program.display(), self.destination);
        let output = output.try_clone().map_err(SshError::here)?;
        let ((tell, told), (_is_wanted, wanted)) = (mpsc::channel(), mpsc::channel());
        // A program ends with the thread that has started it.
        thread::spawn(
            move || match Kept::start_talking(&program, &words, &variables, &output) {
                Ok((ssh, to, from)) => {
                    drop(tell.send(Ok((Talk { to, _is_wanted }, from))));
                    // Nothing is ever sent: it returns when the talk is dropped.
                    let _ = wanted.recv();
                    ssh.end();
                }
                Err(error) => drop(tell.send(Err(SshError::here(error)))),
            },
        );
        told.recv().map_err(SshError::here)?
    }

    /// Connects on the terminal, and leaves the connection open for a while.
    fn ask(&self) -> Result<(), SshError> {
        sweep(&env::temp_dir());
        let place = tempfile::Builder::new().prefix(PLACE).tempdir();
        *self.shared() = Some(place.map_err(SshError::here)?);
        let mut words = self.words(&["ControlMaster=yes", "ControlPersist=60"]);
        words.push(format!("echo; echo {MARK}").into());
        let said = run_connected(&self.program()?, &words, &for_ssh()?, ANSWER);
        let said = said.map_err(SshError::here)?;
        match said.stdout.lines().any(|line| line.trim_end() == MARK) {
            true => Ok(()),
            false => Err(SshError::of_ssh(&self.destination, &said.stderr)),
        }
    }

    /// Ends the connection for which somebody was asked.
    pub(super) fn close(&self) {
        let words = [vec!["-O".into(), "exit".into()], self.words(&[])].concat();
        if let (Some(_place), Ok(program)) = (self.shared().take(), self.program()) {
            // It would end by itself, later.
            let _ = run_connected(&program, &words, &[], Duration::from_secs(2));
        }
    }

    /// The arguments of `ssh`, up to the host.
    fn words(&self, options: &[&str]) -> Vec<OsString> {
        let mut options: Vec<_> = options.iter().map(ToString::to_string).collect();
        // Ends a write that a silent host would block.
        options.push(format!("ServerAliveInterval={}", self.half_timeout()));
        if self.wish.accept_new {
            options.push("StrictHostKeyChecking=accept-new".to_owned());
        }
        if let Some(place) = &*self.shared() {
            options.push(format!("ControlPath={}/ssh", place.path().display()));
        }
        let mut words = vec!["-T"];
        words.extend(options.iter().flat_map(|option| ["-o", option]));
        words.extend(["--", &self.destination]);
        words.into_iter().map(OsString::from).collect()
    }

    /// In seconds.
    fn half_timeout(&self) -> u64 {
        (self.wish.timeout.as_secs() / 2).max(2)
    }

    fn program(&self) -> Result<PathBuf, SshError> {
        find_program(self.wish.command.as_deref())
    }

    fn shared(&self) -> MutexGuard<'_, Option<TempDir>> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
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

/// Removes the places that killed runs have left, once they are too old to be anybody's: with its socket gone, a place is empty.
fn sweep(directory: &Path) {
    let left = |path: &PathBuf| {
        let found = look::at(path).ok().flatten();
        let modified = found.and_then(|found| found.modified);
        modified.is_some_and(|it| it.elapsed().is_ok_and(|age| age > ABANDONED))
    };
    let names = files::list(directory).unwrap_or_default().into_iter();
    let places = names.filter(|name| name.starts_with(PLACE));
    for path in places.map(|name| directory.join(name)).filter(left) {
        // Best effort: another user's is not ours to remove.
        let _ = files::remove_empty_dir(&path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_places_that_nobody_uses_are_swept() {
        let dir = tempfile::tempdir().unwrap();
        let old = std::time::SystemTime::now() - ABANDONED * 2;
        let make = |name: &str, socket: Option<&str>, is_old: bool| {
            let place = dir.path().join(name);
            files::ensure_dir(&place, 0o700).unwrap();
            if let Some(socket) = socket {
                files::write_new(&place.join(socket), b"", 0o600).unwrap();
            }
            if is_old {
                let place = File::open(place).unwrap();
                place.set_modified(old).unwrap();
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
