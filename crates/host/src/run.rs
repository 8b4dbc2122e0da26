//! Runs a program on a host: with a list of arguments, no shell, an empty environment and a time
//! limit. It is killed if the call is cancelled or the connection ends.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{env, fmt};

use serde::{Deserialize, Serialize};

use crate::files::{FileError, failed};
use crate::host::Host;
use crate::process::{self, CapturedOutput};
use crate::remote::{Job, JobResult, RemoteFileError, Request, decode, encode};

/// Name of the agent job that runs a program.
pub(crate) const JOB: &str = "run";

/// Directories of administration programs; the `PATH` of an ssh login may lack them.
const ADMIN_PATH: &str = ":/usr/sbin:/sbin:/usr/bin:/bin";

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RunRequest {
    program: String,
    args: Vec<String>,
    timeout: Duration,
}

impl Host {
    /// Runs a program, named by its absolute path or looked up in the host's `PATH`. `on_line` gets
    /// each line of stdout and stderr as it is written, and ends the program by returning `false`.
    /// Returns the exit code; `None` if the program was killed or timed out.
    ///
    /// # Errors
    /// The program can't be started, the connection was lost, or the run was interrupted.
    pub fn stream(
        &self,
        program: &str,
        args: &[&str],
        timeout: Duration,
        on_line: &mut dyn FnMut(&str) -> bool,
    ) -> Result<Option<i32>, FileError> {
        let request = RunRequest::new(program, args, timeout);
        match self {
            Self::Local => request.run(&mut |line| line.is_none_or(&mut *on_line)),
            Self::Mounted(root) => {
                let why = io::Error::other("only its files are accessible from here");
                Err(failed("run a program on", root)(why))
            }
            Self::Ssh(remote) => {
                tracing::info!("{}: {request}", remote.name());
                let mut is_wanted = true;
                let result = remote.run_job(JOB, encode(&request), &[], &mut |line| {
                    // Lines that were under way arrive after the cancellation.
                    is_wanted = is_wanted && line.is_none_or(|line| on_line(&line));
                    is_wanted
                });
                remote.note_change();
                Ok(remote.response(result)?.0)
            }
        }
    }

    /// As [`Host::stream`], and returns the beginning of the output. If the connection is lost, the
    /// program is run once more, so it must be safe to repeat.
    ///
    /// # Errors
    /// As there.
    pub fn run(
        &self,
        program: &str,
        args: &[&str],
        timeout: Duration,
    ) -> Result<CapturedOutput, FileError> {
        let run = || CapturedOutput::of(|on_line| self.stream(program, args, timeout, on_line));
        match run() {
            Err(error) if error.source.kind() == ErrorKind::NotConnected => run(),
            result => result,
        }
    }

    /// As [`Host::run`], for a program that changes nothing and ends soon. An observation runs it
    /// only once, and a lost connection does not end it.
    ///
    /// # Errors
    /// As there.
    pub fn query(
        &self,
        program: &str,
        args: &[&str],
        timeout: Duration,
    ) -> Result<CapturedOutput, FileError> {
        let Self::Ssh(remote) = self else {
            return self.run(program, args, timeout);
        };
        let request = Request::Query(RunRequest::new(program, args, timeout));
        Ok(remote.request(&request, &[])?.0)
    }
}

impl CapturedOutput {
    /// Returns the text, or the error for a command that did not succeed.
    pub(crate) fn checked(
        self,
        program: &str,
        args: &[&str],
        timeout: Duration,
    ) -> Result<String, FileError> {
        let why = match (self.code, self.text.trim()) {
            (Some(0), _) => return Ok(self.text),
            (Some(code), "") => format!("exit code {code}"),
            (None, "") => format!("no answer within {} s", timeout.as_secs()),
            (_, text) => text.to_owned(),
        };
        let command = format!("{program} {}", args.join(" "));
        Err(failed("run", Path::new(&command))(io::Error::other(why)))
    }
}

impl fmt::Display for RunRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.program, self.args.join(" "))
    }
}

impl RunRequest {
    fn new(program: &str, args: &[&str], timeout: Duration) -> Self {
        Self {
            program: program.to_owned(),
            args: args.iter().map(ToString::to_string).collect(),
            timeout,
        }
    }

    pub(crate) fn capture(&self) -> Result<CapturedOutput, FileError> {
        CapturedOutput::of(|on_line| self.run(&mut |line| line.is_none_or(&mut *on_line)))
    }

    fn run(
        &self,
        keep_going: &mut dyn FnMut(Option<&str>) -> bool,
    ) -> Result<Option<i32>, FileError> {
        let args: Vec<_> = self.args.iter().map(String::as_str).collect();
        process::run_streaming(&self.find()?, &args, self.timeout, keep_going)
    }

    fn find(&self) -> Result<PathBuf, FileError> {
        let program = Path::new(&self.program);
        if program.is_absolute() {
            return Ok(program.to_owned());
        }
        let mut path = env::var_os("PATH").unwrap_or_default();
        path.push(ADMIN_PATH);
        let found = process::find_in_path(&self.program, Some(&path));
        found.ok_or_else(|| failed("start", program)(ErrorKind::NotFound.into()))
    }
}

/// Agent side: runs a program, and reports each line as progress.
pub(crate) fn serve_job(job: &Job<'_>) -> JobResult {
    let request: RunRequest = decode(&job.request).map_err(|error| encode(&error.to_string()))?;
    let code = request.run(&mut |line| {
        if let Some(line) = line {
            (job.report_progress)(line.to_owned());
        }
        !job.is_cancelled.load(Ordering::Relaxed)
    });
    let code = code.map_err(|error| encode(&RemoteFileError::of(&error)))?;
    Ok(encode(&code))
}
