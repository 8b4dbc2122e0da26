//! etcdha on the other end of a connection by ssh: brought there once, started for the run, gone with the connection.

use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::process::ChildStdout;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::error::SshError;
use super::login::{ANSWER, Login, Talk};
use super::password::password;
use super::program;
use super::shell_lines::{self, MARK};
use crate::sys::far::Link;
use crate::sys::process::beginning;

/// The word behind [`MARK`] with which frames begin.
pub const SERVES: &str = "serves";

/// A far end that serves.
pub(super) struct FarEnd {
    pub(super) link: Link,
    /// The directory that the program was copied to, where it was not there yet.
    pub(super) brought: Option<String>,
}

/// Starts the far end, and answers its questions until it serves.
pub(super) fn start(login: &Login) -> Result<FarEnd, SshError> {
    let name = program::name().map_err(SshError::Here)?;
    let mut shell = Shell::start(login, &shell_lines::start(&name))?;
    let (mut refused, mut skipped, mut brought) = (0, Vec::new(), None);
    loop {
        let said = shell.next_words()?;
        match said.split_once(' ').unwrap_or((&said, "")) {
            (SERVES, _) => break,
            ("wants", processor) => shell.send_program(processor)?,
            ("skips", place) => skipped.push(place.to_owned()),
            ("brought", place) => brought = Some(place.to_owned()),
            ("nowhere", _) => {
                let why = format!(
                    "no directory takes a copy of etcdha: {}",
                    skipped.join(", ")
                );
                let fix = "make room in one of them, on a file system that allows programs";
                return Err(shell.not_started(why, fix.to_owned()));
            }
            ("unfit", processor) => {
                let why = format!(
                    "the copy of etcdha for {processor} does not run there, or is of another release"
                );
                return Err(shell.not_started(why, fitting_build(processor)));
            }
            ("password", _) => {
                shell.say(password(&login.destination, refused)?.as_bytes());
                refused += 1;
            }
            ("no-root", _) => {
                let destination = login.destination.clone();
                return Err(SshError::NotRoot { destination });
            }
            _ => {}
        }
    }
    let link = Link::begin(shell.from, shell.to, login.wish.timeout);
    let link = link.map_err(|error| SshError::of_ssh(&login.destination, &error.to_string()))?;
    Ok(FarEnd { link, brought })
}

/// Removes the program from a host. Returns how many copies there were.
pub(super) fn remove(login: &Login) -> Result<usize, SshError> {
    let said = Shell::start(login, &shell_lines::remove())?.next_words()?;
    said.parse()
        .map_err(|_| SshError::of_ssh(&login.destination, &said))
}

fn fitting_build(processor: &str) -> String {
    match processor == std::env::consts::ARCH {
        true => "use the static build of etcdha, as ./scripts/build makes it".to_owned(),
        false => format!(
            "put etcdha {} for {processor} here as {}",
            env!("CARGO_PKG_VERSION"),
            program::build_for(processor).display()
        ),
    }
}

/// One of our lines of shell, as it runs on a host.
struct Shell<'a> {
    login: &'a Login,
    to: Talk,
    from: BufReader<ChildStdout>,
    /// What `ssh` says.
    output: File,
}

impl<'a> Shell<'a> {
    fn start(login: &'a Login, line: &str) -> Result<Self, SshError> {
        let output = tempfile::tempfile().map_err(SshError::here)?;
        let (to, from) = login.start(line, &output)?;
        let from = BufReader::new(from);
        Ok(Self {
            login,
            to,
            from,
            output,
        })
    }

    /// What our side says there; what else is said is noise.
    fn next_words(&mut self) -> Result<String, SshError> {
        while let Some(line) = self.next_line() {
            match line.trim_end().strip_prefix(MARK) {
                Some(ours) => return Ok(ours.trim_start().to_owned()),
                None => tracing::debug!("{}: {}", self.login.destination, line.trim_end()),
            }
        }
        let said = beginning(&mut self.output).unwrap_or_default();
        Err(SshError::of_ssh(&self.login.destination, &said))
    }

    /// None where nothing comes any more. `ssh` ends when a host is silent, but not when a login script waits for ever.
    fn next_line(&mut self) -> Option<String> {
        const LONGEST: usize = 64 << 10;
        let patience = Timespec::try_from(ANSWER.min(self.login.wish.timeout * 6)).ok()?;
        let mut line = Vec::new();
        while line.last() != Some(&b'\n') && line.len() < LONGEST {
            let mut pipe = [PollFd::new(self.from.get_ref(), PollFlags::IN)];
            if self.from.buffer().is_empty() && poll(&mut pipe, Some(&patience)) == Ok(0) {
                return None;
            }
            let there = self.from.fill_buf().ok()?.len() as u64;
            let read = (&mut self.from).take(there).read_until(b'\n', &mut line);
            read.ok().filter(|length| *length > 0)?;
        }
        Some(String::from_utf8_lossy(&line).into_owned())
    }

    fn send_program(&mut self, processor: &str) -> Result<(), SshError> {
        let packed = program::packed(&program::build_for(processor));
        let packed = packed.map_err(|error| match error.kind() {
            ErrorKind::NotFound => {
                let why = format!("it has another processor, {processor}");
                self.not_started(why, fitting_build(processor))
            }
            _ => SshError::here(error),
        })?;
        self.say(format!("{} {}\n", packed.bytes.len(), packed.proof).as_bytes());
        self.say(&packed.bytes);
        Ok(())
    }

    fn say(&mut self, bytes: &[u8]) {
        // How that went is told by the next words.
        let _ = self.to.write_all(bytes);
    }

    fn not_started(&self, why: String, fix: String) -> SshError {
        let destination = self.login.destination.clone();
        SshError::NotStarted {
            destination,
            why,
            fix,
        }
    }
}
