//! External programs: the only place that starts a process.
//!
//! Invariant: a program is started with a list of arguments, never through a shell. Its environment
//! is empty, except for etcdha itself and for `ssh`, which needs it to find ssh-agent. A supervised
//! child ends with the run that started it, however that run ends.
//!
//! The kernel kills a process when its parent dies only if the process itself has asked for that
//! (`PR_SET_PDEATHSIG` of prctl(2)). So etcdha starts a copy of itself, in which
//! [`exec_supervised`] sets the flag and executes the program. The kernel watches the parent
//! *thread*, so call [`SupervisedChild::start`] only from threads that outlive the program.
//!
//! Few programs are needed:
//!
//! - `ssh`, and `sudo` on its hosts;
//! - etcd, for `snapshot drill` and `recover`, and for a unit's `--version`;
//! - `systemctl` and `journalctl`;
//! - `kubeadm`, `kubelet --version`, and `kubectl` for drains and add-ons;
//! - `crictl`, `ctr` and `containerd`, for images and the cgroup driver;
//! - `groupadd`, `useradd` and `getent`;
//! - `modprobe`, `rmmod`, `swapon` and `swapoff`, for `node prepare`;
//! - `apt-get` or `dnf` for the proxies, and the `--version` of what packages have installed;
//! - etcdha itself, for `frontend` commands on other hosts.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Seek};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::ioctl_fionbio;
use rustix::process::{
    Pid, Resource, Rlimit, Signal, getppid, getrlimit, kill_process,
    set_parent_process_death_signal, setrlimit,
};

use super::files::{FileError, failed};
use super::interrupt;

/// The hidden subcommand that calls [`exec_supervised`].
pub const SUPERVISED_COMMAND: &str = "kept-program";

/// Its flag for a program that gets SIGTERM instead of SIGKILL.
const GENTLY: &str = "--gently";

/// The running executable, even if its file has been replaced.
const SELF: &str = "/proc/self/exe";

/// Most bytes of output that are read.
const MAX_OUTPUT_BYTES: u64 = 64 * 1024;

/// A running child process. Dropping it kills the process and waits for it.
#[derive(Debug)]
pub struct SupervisedChild {
    child: Child,
}

/// How long a process may take to exit after SIGTERM.
const TERM_GRACE: Duration = Duration::from_secs(5);

/// How long an interrupted run still waits for `ssh`, which may be closing a shared connection.
const INTERRUPT_GRACE: Duration = Duration::from_millis(300);

/// The exit code and output of a program.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct CapturedOutput {
    /// Its exit code; `None` if it was killed by a signal or timed out.
    pub code: Option<i32>,
    /// The beginning of what it wrote to stdout and stderr.
    pub text: String,
}

impl CapturedOutput {
    /// Collects the lines of a program that `run` starts, and ends it after [`MAX_OUTPUT_BYTES`].
    pub(crate) fn of(
        run: impl FnOnce(&mut dyn FnMut(&str) -> bool) -> Result<Option<i32>, FileError>,
    ) -> Result<Self, FileError> {
        let mut text = String::new();
        let code = run(&mut |line| {
            text.push_str(line);
            (text.len() as u64) < MAX_OUTPUT_BYTES
        })?;
        Ok(Self { code, text })
    }
}

impl SupervisedChild {
    /// Starts a program in `directory`; its stdout and stderr go to `output`.
    ///
    /// # Errors
    /// No process can be created. A failure to execute the program shows in its output and exit
    /// status.
    pub fn start(
        program: &Path,
        args: &[OsString],
        directory: &Path,
        output: &File,
    ) -> Result<Self, FileError> {
        let mut command = supervised_command(program, args, Signal::KILL);
        // Only its arguments configure the program; the caller's environment must not.
        command.env_clear().current_dir(directory);
        Self::spawn(command, output).map_err(failed("start", program))
    }

    /// Starts a program that connects to another machine, with pipes to its stdin and stdout; only
    /// its stderr goes to `output`. It gets this run's environment plus `variables`, but no
    /// terminal. It gets SIGTERM when this run ends, so that it can clean up.
    ///
    /// # Errors
    /// As [`SupervisedChild::start`].
    pub fn start_piped(
        program: &Path,
        args: &[OsString],
        variables: &[(&str, OsString)],
        output: &File,
    ) -> Result<(Self, ChildStdin, ChildStdout), FileError> {
        let mut command = supervised_command(program, args, Signal::TERM);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        command.envs(variables.iter().cloned());
        let mut spawn = || {
            let mut child = command.stderr(output.try_clone()?).spawn()?;
            let streams = (child.stdin.take(), child.stdout.take());
            let (Some(to), Some(from)) = streams else {
                return Err(io::ErrorKind::BrokenPipe.into());
            };
            Ok((Self { child }, to, from))
        };
        spawn().map_err(failed("start", program))
    }

    fn spawn(mut command: Command, output: &File) -> io::Result<Self> {
        let (stdout, stderr) = (output.try_clone()?, output.try_clone()?);
        let child = command.stdout(stdout).stderr(stderr).spawn()?;
        Ok(Self { child })
    }

    /// Sends SIGTERM and waits for the program to exit; kills it after the grace period.
    pub fn terminate(mut self) {
        // Fails if the program has already exited.
        let _ = kill_process(Pid::from_child(&self.child), Signal::TERM);
        let begin = Instant::now();
        while begin.elapsed() < TERM_GRACE && matches!(self.try_wait(), Ok(None)) {
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Returns the exit status; `None` while the program runs.
    ///
    /// # Errors
    /// The status can't be queried.
    pub fn try_wait(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }
}

impl Drop for SupervisedChild {
    fn drop(&mut self) {
        // Both fail only if it has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs a program to completion and captures its output. It is killed after `timeout`.
///
/// # Errors
/// No process can be created, or the run was interrupted.
pub fn run_captured(
    program: &Path,
    args: &[&str],
    timeout: Duration,
) -> Result<CapturedOutput, FileError> {
    CapturedOutput::of(|on_line| {
        run_streaming(program, args, timeout, &mut |line| {
            line.is_none_or(&mut *on_line)
        })
    })
}

/// Runs a program and returns its exit code. `keep_going` gets each line of its output, and `None`
/// while there is none. The program is killed when that returns `false`, or after `timeout`.
pub(crate) fn run_streaming(
    program: &Path,
    args: &[&str],
    timeout: Duration,
    keep_going: &mut dyn FnMut(Option<&str>) -> bool,
) -> Result<Option<i32>, FileError> {
    let pipe = interrupt::check().and_then(|()| io::pipe());
    let (reader, writer) = pipe.map_err(failed("start", program))?;
    let args: Vec<OsString> = args.iter().map(OsString::from).collect();
    let writer = File::from(std::os::fd::OwnedFd::from(writer));
    let mut child = SupervisedChild::start(program, &args, Path::new("/"), &writer)?;
    drop(writer);
    ioctl_fionbio(&reader, true).map_err(|error| failed("run", program)(error.into()))?;
    let (mut output, mut partial) = (BufReader::new(reader), Vec::new());
    let (begin, mut code) = (Instant::now(), None);
    loop {
        interrupt::check().map_err(failed("run", program))?;
        // Very long lines are split.
        let room = MAX_OUTPUT_BYTES - partial.len() as u64;
        let read = (&mut output).take(room).read_until(b'\n', &mut partial);
        // After the exit, all that the program has written is in the pipe. A process that it has left
        // behind may hold the pipe open, so its end is not awaited.
        let is_complete = !partial.is_empty() && (read.is_ok() || code.is_some());
        let line = is_complete.then(|| String::from_utf8_lossy_owned(std::mem::take(&mut partial)));
        match (&line, code) {
            (Some(_), _) => {}
            (None, Some(code)) => return Ok(code),
            (None, None) => {
                if read.is_ok() {
                    thread::sleep(Duration::from_millis(1));
                } else {
                    wait_for_output(output.get_ref());
                }
                let status = child.try_wait().map_err(failed("run", program))?;
                code = status.map(|it| it.code());
            }
        }
        if !keep_going(line.as_deref()) || begin.elapsed() > timeout {
            return Ok(code.flatten());
        }
    }
}

/// Returns when there is something to read, or when it is time to check for an interruption.
fn wait_for_output(pipe: &io::PipeReader) {
    let interval = Timespec::try_from(interrupt::INTERVAL).unwrap_or_default();
    // The next read reports a failure.
    let _ = poll(&mut [PollFd::new(pipe, PollFlags::IN)], Some(&interval));
}

/// The output of a program that may have prompted on the terminal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InteractiveOutput {
    /// The beginning of what it wrote to stdout.
    pub stdout: String,
    /// The beginning of what it wrote to stderr.
    pub stderr: String,
}

/// Runs `ssh` to completion, with this run's environment plus `variables`, and on this run's
/// terminal, where it prompts for passwords. Its output goes to files, because a background process
/// that it leaves may keep them open.
///
/// # Errors
/// It can't be started, or there is no space for its output.
pub fn run_interactive(
    program: &Path,
    args: &[OsString],
    variables: &[(&str, OsString)],
    timeout: Duration,
) -> Result<InteractiveOutput, FileError> {
    let fail = || failed("start", program);
    let (stdout, stderr) = (tempfile::tempfile(), tempfile::tempfile());
    let (mut stdout, mut stderr) = (stdout.map_err(fail())?, stderr.map_err(fail())?);
    #[expect(
        clippy::disallowed_methods,
        reason = "the one place that starts a process"
    )]
    let mut command = Command::new(program);
    command.args(args).stdin(Stdio::null());
    command.envs(variables.iter().map(|(name, value)| (name, value)));
    let mut child = (|| {
        command
            .stdout(stdout.try_clone()?)
            .stderr(stderr.try_clone()?)
            .spawn()
    })()
    .map_err(fail())?;
    let begin = Instant::now();
    while child.try_wait().map_err(fail())?.is_none() {
        if begin.elapsed() > timeout
            || (interrupt::is_requested() && begin.elapsed() > INTERRUPT_GRACE)
        {
            // Both fail only if it has just exited.
            let _ = child.kill();
            let _ = child.wait();
            break;
        }
        thread::sleep(Duration::from_millis(5));
    }
    Ok(InteractiveOutput {
        stdout: read_head(&mut stdout).map_err(fail())?,
        stderr: read_head(&mut stderr).map_err(fail())?,
    })
}

/// Reads the beginning of an output file.
pub fn read_head(file: &mut File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.take(MAX_OUTPUT_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy_owned(bytes))
}

#[expect(
    clippy::disallowed_methods,
    reason = "the one place that starts a process"
)]
fn supervised_command(program: &Path, args: &[OsString], death_signal: Signal) -> Command {
    let mut command = Command::new(SELF);
    command.arg(SUPERVISED_COMMAND);
    // Ctrl-C on the terminal must reach only etcdha, which then ends the program. With `--gently`
    // the child detaches from the terminal itself.
    if death_signal == Signal::TERM {
        command.arg(GENTLY)
    } else {
        command.process_group(0)
    };
    command
        .arg(std::process::id().to_string())
        .arg("--")
        .arg(program)
        .args(args)
        .stdin(Stdio::null());
    command
}

/// Starts another instance of this executable, with this run's stdin and stdout and a pipe as stderr.
///
/// # Errors
/// No process can be created.
pub fn start_self(args: &[OsString]) -> io::Result<Child> {
    #[expect(
        clippy::disallowed_methods,
        reason = "the one place that starts a process"
    )]
    Command::new(SELF).args(args).stderr(Stdio::piped()).spawn()
}

/// Replaces this process with a program, in a new session on an unused terminal. Returns only on
/// failure.
pub fn exec_on_terminal(terminal: &Path, program: &Path, args: &[OsString]) -> io::Error {
    let replace = || {
        rustix::process::setsid()?;
        // The first terminal that a session leader opens becomes its controlling terminal.
        let _terminal = File::options().read(true).write(true).open(terminal)?;
        #[expect(
            clippy::disallowed_methods,
            reason = "the one place that starts a process"
        )]
        let mut command = Command::new(program);
        Err::<(), _>(command.args(args).exec())
    };
    replace()
        .err()
        .unwrap_or_else(|| io::Error::other("exec returned"))
}

/// Replaces this process with a program that ends when `parent` does. Core dumps are disabled,
/// because its memory may hold secrets. Returns only on failure.
pub fn exec_supervised(
    parent: u32,
    program: &Path,
    args: &[OsString],
    is_gentle: bool,
) -> FileError {
    let death_signal = if is_gentle {
        Signal::TERM
    } else {
        Signal::KILL
    };
    #[expect(
        clippy::disallowed_methods,
        reason = "the one place that starts a process"
    )]
    let replace = || {
        set_parent_process_death_signal(Some(death_signal))?;
        if is_gentle {
            // Without a terminal, a prompt such as a jump host's fails immediately. In the
            // background it would block forever.
            rustix::process::setsid()?;
        }
        // The parent may have died before the death signal was set.
        if getppid().map(Pid::as_raw_pid) != i32::try_from(parent).ok() {
            return Err(io::Error::other("the run that started it has ended"));
        }
        let none = Rlimit {
            current: Some(0),
            maximum: Some(0),
        };
        setrlimit(Resource::Core, none)?;
        Err(Command::new(program).args(args).exec())
    };
    let result: io::Result<()> = replace();
    let error = result.err();
    failed("start", program)(error.unwrap_or_else(|| io::Error::other("exec returned")))
}

/// Makes a panic on any thread abort the process. That leaves the same files behind as a kill, and
/// the next run sweeps them.
pub fn abort_on_panic() {
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        previous_hook(panic);
        std::process::abort();
    }));
}

/// Disables core dumps for this process, because its memory may hold private keys.
pub fn disable_core_dumps() {
    let none = Rlimit {
        current: Some(0),
        maximum: getrlimit(Resource::Core).maximum,
    };
    // A limit may always be lowered.
    let _ = setrlimit(Resource::Core, none);
}

/// Raises this process's limit of open files as far as it may. Each ssh connection takes three.
pub fn raise_open_files_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let current = maximum.map(|maximum| maximum.min(1 << 16));
    // With the old limit, a login fails and says why.
    let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
}

/// The first executable file of this name in a list of directories such as `PATH`.
pub fn find_in_path(name: &str, path: Option<&OsStr>) -> Option<PathBuf> {
    std::env::split_paths(path?)
        // A relative entry would depend on where etcdha is started.
        .filter(|directory| directory.is_absolute())
        .map(|directory| directory.join(name))
        .find(|file| {
            let metadata = fs::metadata(file);
            metadata.is_ok_and(|metadata| {
                metadata.is_file() && metadata.permissions().mode() & 0o111 != 0
            })
        })
}

/// Kills this user's processes that have an argument with this prefix, such as
/// `--data-dir=/tmp/x/`, to clean up after a dead run. Returns their number. Best effort, because a
/// process may exit concurrently.
pub fn kill_by_arg_prefix(prefix: &OsStr) -> usize {
    let me = rustix::process::geteuid().as_raw();
    let entries = fs::read_dir("/proc").into_iter().flatten();
    let mut killed = 0;
    for entry in entries.flatten() {
        let Some(pid) = entry
            .file_name()
            .to_str()
            .and_then(|name| name.parse().ok())
        else {
            continue;
        };
        let is_mine = entry.metadata().is_ok_and(|metadata| metadata.uid() == me);
        let args = fs::read(entry.path().join("cmdline")).unwrap_or_default();
        let mut args = args.split(|byte| *byte == 0);
        if is_mine
            && args.any(|arg| arg.starts_with(prefix.as_bytes()))
            && let Some(pid) = Pid::from_raw(pid)
            && kill_process(pid, Signal::KILL).is_ok()
        {
            killed += 1;
        }
    }
    killed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_programs_of_absolute_directories_are_found() {
        let dir = tempfile::tempdir().unwrap();
        let first = dir.path().join("a");
        let second = dir.path().join("b");
        for (place, mode) in [(&first, 0o644), (&second, 0o755)] {
            fs::create_dir(place).unwrap();
            super::super::files::write_atomic(place.join("etcd"), b"x", mode).unwrap();
        }
        let path = std::env::join_paths([Path::new("."), &first, &second]).unwrap();
        let found = find_in_path("etcd", Some(&path));
        assert_eq!(found, Some(second.join("etcd")));
        assert_eq!(find_in_path("etcdx", Some(&path)), None);
        assert_eq!(find_in_path("etcd", None), None);
    }

    #[test]
    fn a_program_is_not_started_for_a_run_that_is_gone() {
        // Only init has process 0 as its parent.
        let error = exec_supervised(0, Path::new("/bin/true"), &[], false);
        let cause = std::error::Error::source(&error).unwrap().to_string();
        assert_eq!(cause, "the run that started it has ended");
    }
}
