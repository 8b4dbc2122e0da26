//! Reads a program's output line by line, with back-pressure so that it can't run ahead.
//!
//! A test that kills a program "as step 3 begins" must not depend on how soon the kill arrives. So
//! the output goes through a pipe that holds one message, and a message is only peeked at (tee(2))
//! until the next line is requested: the program's next write blocks until then.
//!
//! Invariant: between two calls of [`PacedLines::next`] the program gets no further than its next
//! message.

use std::collections::VecDeque;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, read};
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, tee};

/// The smallest pipe there is: one page, which is one message of a pipe in packet mode (pipe(7)).
const ONE_MESSAGE: usize = 4096;

/// The lines of one program.
#[derive(Debug)]
pub struct PacedLines {
    messages: OwnedFd,
    /// A message is copied to this pipe and read here, while the original stays in the other pipe.
    copy: (OwnedFd, OwnedFd),
    is_held: bool,
    begun: Vec<u8>,
    lines: VecDeque<String>,
}

impl PacedLines {
    /// Creates the pipe; the second value is the write end, for the program's stderr or stdout.
    ///
    /// # Errors
    /// The pipe can't be created.
    pub fn new() -> Result<(Self, OwnedFd)> {
        let flags = PipeFlags::CLOEXEC | PipeFlags::DIRECT;
        let (messages, program) = pipe_with(flags).context("make a pipe")?;
        let size = fcntl_setpipe_size(&messages, ONE_MESSAGE).context("make the pipe small")?;
        if size != ONE_MESSAGE {
            bail!(
                "the smallest pipe here has {size} bytes, expected {ONE_MESSAGE}: pages are larger"
            );
        }
        let copy = pipe_with(PipeFlags::CLOEXEC).context("make a pipe")?;
        let lines = Self {
            messages,
            copy,
            is_held: false,
            begun: Vec::new(),
            lines: VecDeque::new(),
        };
        Ok((lines, program))
    }

    /// Lets the program continue and returns its next line, or `None` once it has exited.
    ///
    /// # Errors
    /// It printed nothing for longer than `timeout`.
    pub fn next(&mut self, timeout: Duration) -> Result<Option<String>> {
        while self.lines.is_empty() {
            let message = self.message(timeout)?;
            if message.is_empty() {
                let rest = std::mem::take(&mut self.begun);
                return Ok((!rest.is_empty()).then(|| text(&rest)));
            }
            self.begun.extend(message);
            while let Some(end) = self.begun.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.begun.drain(..=end).collect();
                self.lines.push_back(text(&line[..end]));
            }
        }
        Ok(self.lines.pop_front())
    }

    /// Consumes the previous message and peeks at the next one. Empty at EOF.
    fn message(&mut self, timeout: Duration) -> Result<Vec<u8>> {
        let mut bytes = [0; ONE_MESSAGE];
        if std::mem::take(&mut self.is_held) {
            read(&self.messages, &mut bytes)?;
        }
        wait_readable(&self.messages, timeout)?;
        let length = tee(
            &self.messages,
            &self.copy.1,
            ONE_MESSAGE,
            SpliceFlags::empty(),
        )?;
        self.is_held = length > 0;
        let mut message = Vec::with_capacity(length);
        while message.len() < length {
            let count = read(&self.copy.0, &mut bytes)?;
            message.extend_from_slice(&bytes[..count]);
        }
        Ok(message)
    }
}

fn wait_readable(pipe: &OwnedFd, timeout: Duration) -> Result<()> {
    let deadline = Instant::now() + timeout;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let left = Timespec::try_from(left).context("the timeout is too long")?;
        match poll(&mut [PollFd::new(pipe, PollFlags::IN)], Some(&left)) {
            Ok(0) => bail!("no output for {timeout:?}"),
            Ok(_) => return Ok(()),
            Err(Errno::INTR) => {}
            Err(error) => return Err(error).context("wait for a program's output"),
        }
    }
}

fn text(line: &[u8]) -> String {
    String::from_utf8_lossy(line).into_owned()
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};
    use std::thread::sleep;

    use super::*;
    use crate::wait;

    const TIMEOUT: Duration = Duration::from_secs(30);

    #[test]
    fn a_program_waits_for_its_reader() {
        let directory = tempfile::tempdir().expect("a directory");
        let (mut lines, stderr) = PacedLines::new().expect("a pipe");
        let script = "echo one >&2; touch 1; echo two >&2; touch 2; echo three >&2; touch 3; printf four >&2";
        let mut command = Command::new("sh");
        command
            .args(["-c", script])
            .current_dir(&directory)
            .stderr(Stdio::from(stderr));
        let mut child = command.spawn().expect("a shell");
        drop(command);
        let is_there = |name: &str| directory.path().join(name).exists();
        let mut next = || lines.next(TIMEOUT).expect("a line");

        let does_only = |this: &str, next: &str| {
            wait::until_true(this, TIMEOUT, || is_there(this)).expect("that it goes on");
            // Long enough for a shell to do the rest.
            sleep(Duration::from_millis(200));
            assert!(!is_there(next), "it ran ahead");
        };

        assert_eq!(next().as_deref(), Some("one"));
        does_only("1", "2");
        assert_eq!(next().as_deref(), Some("two"));
        does_only("2", "3");
        assert_eq!(next().as_deref(), Some("three"));
        assert_eq!(next().as_deref(), Some("four"));
        assert_eq!(next(), None);
        assert!(child.wait().expect("its end").success());
    }
}
