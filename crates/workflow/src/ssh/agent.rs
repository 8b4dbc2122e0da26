//! Starts the agent: etcdha on the other end of an ssh connection. A host gets it once, from another
//! host or else by an upload. It is started for each run, and exits with the connection.

use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::process::ChildStdout;

use etcdha_host::process::read_head;
use etcdha_host::remote::{Link, Offer};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::error::SshError;
use super::glibc;
use super::login::{Login, PROMPT_TIMEOUT, SshStdin};

use super::program;
use super::scripts::{self, MARKER};
use super::sources::Upload;

/// The keyword after [`MARKER`] that announces the start of the framed protocol.
pub(crate) const SERVES: &str = "serves";

const STATIC_BUILD: &str = "use the static build of etcdha, as ./scripts/build makes it";

/// A running agent.
pub(super) struct Agent {
    pub(super) link: Link,
    /// The directory that the binary was uploaded to, if the host did not have it yet.
    pub(super) uploaded_to: Option<String>,
    /// Set if other hosts wait to fetch the binary from this one.
    pub(super) upload: Option<Upload>,
}

/// Starts the agent, and handles the requests of its bootstrap script until it is serving.
pub(super) fn start(login: &Login) -> Result<Agent, SshError> {
    let name = program::name().map_err(SshError::Local)?;
    let mut shell = Shell::start(login, &scripts::start(&name))?;
    let (mut refused, mut skipped, mut uploaded_to) = (0, Vec::new(), None);
    loop {
        let message = shell.next_message()?;
        match message.split_once(' ').unwrap_or((&message, "")) {
            (SERVES, _) => break,
            ("wants", platform) => {
                let (processor, libc) = platform.split_once(' ').unwrap_or((platform, ""));
                shell.send_program(processor, libc)?;
            }
            ("skips", dir) => skipped.push(dir.to_owned()),
            ("not-fetched", _) => login.client.sources.note_failure(),
            ("brought", dir) => (uploaded_to, shell.offer) = (Some(dir.to_owned()), None),
            ("nowhere", user_id) => {
                let why = format!(
                    "no directory can hold a copy of etcdha: {}",
                    skipped.join(", ")
                );
                return Err(shell.not_started(why, directory_advice(user_id, &skipped)));
            }
            ("unfit", processor) => {
                let why = format!(
                    "the copy of etcdha for {processor} does not run there, or is of another release"
                );
                return Err(shell.not_started(why, build_advice(processor)));
            }
            ("password", _) => {
                shell.send(
                    login
                        .client
                        .passwords
                        .for_sudo(&login.destination, refused)?
                        .as_bytes(),
                );
                refused += 1;
            }
            ("no-root", why) => {
                let (destination, why) = (login.destination.clone(), why.to_owned());
                return Err(SshError::NotRoot { destination, why });
            }
            _ => {}
        }
    }
    let link = Link::begin(shell.from, shell.to, login.client.options.timeout);
    let link =
        link.map_err(|error| SshError::of_ssh(&login.destination, &error.to_string(), None))?;
    Ok(Agent {
        link,
        uploaded_to,
        upload: shell.upload,
    })
}

/// Removes etcdha from a host. Returns how many copies there were.
pub(super) fn remove(login: &Login) -> Result<usize, SshError> {
    let message = Shell::start(login, &scripts::remove())?.next_message()?;
    message
        .parse()
        .map_err(|_| SshError::of_ssh(&login.destination, &message, None))
}

/// Says how to get a directory for etcdha on a host that has `skipped` all of them.
fn directory_advice(user_id: &str, skipped: &[String]) -> String {
    const GENERAL: &str =
        "free up space in one of them, or allow programs there (mount -o remount,exec)";
    let Ok(user_id) = user_id.parse::<u32>() else {
        return GENERAL.to_owned();
    };
    let commands: Vec<_> = ["/var/lib", "/opt"]
        .iter()
        .map(|parent| format!("{parent}/etcdha-{user_id}"))
        .filter(|dir| skipped.contains(&format!("{dir} (not writable)")))
        .map(|dir| format!("sudo install -d -o {user_id} -m 700 {dir}"))
        .collect();
    if commands.is_empty() {
        return GENERAL.to_owned();
    }
    format!(
        "on that host, make a directory on a file system without noexec: {}",
        commands.join(", or ")
    )
}

fn build_advice(processor: &str) -> String {
    if processor == std::env::consts::ARCH {
        STATIC_BUILD.to_owned()
    } else {
        format!(
            "put etcdha {} for {processor} here as {}",
            env!("CARGO_PKG_VERSION"),
            program::build_for(processor).display()
        )
    }
}

/// One of our shell scripts, running on a host.
struct Shell<'a> {
    login: &'a Login,
    to: SshStdin,
    from: BufReader<ChildStdout>,
    /// The error output of `ssh`.
    output: File,
    /// The port from which the script is fetching the binary.
    offer: Option<Offer>,
    upload: Option<Upload>,
}

impl<'a> Shell<'a> {
    fn start(login: &'a Login, line: &str) -> Result<Self, SshError> {
        let output = tempfile::tempfile().map_err(SshError::local)?;
        let (to, from) = login.start(line, &output)?;
        let from = BufReader::new(from);
        Ok(Self {
            login,
            to,
            from,
            output,
            offer: None,
            upload: None,
        })
    }

    /// Reads the script's next message, skipping all other output.
    fn next_message(&mut self) -> Result<String, SshError> {
        let mut last = None;
        while let Some(line) = self.next_line() {
            match line.trim_end().strip_prefix(MARKER) {
                Some(ours) => return Ok(ours.trim_start().to_owned()),
                None => tracing::debug!("{}: {}", self.login.destination, line.trim_end()),
            }
            last = Some(line).filter(|line| !line.trim().is_empty()).or(last);
        }
        let message = read_head(&mut self.output).unwrap_or_default();
        Err(SshError::of_ssh(
            &self.login.destination,
            &message,
            last.as_deref(),
        ))
    }

    /// Returns `None` at end of input or after a timeout. `ssh` detects a dead host, but not a
    /// login script that hangs.
    fn next_line(&mut self) -> Option<String> {
        const MAX_LEN: usize = 64 << 10;
        let timeout =
            Timespec::try_from(PROMPT_TIMEOUT.min(self.login.client.options.timeout * 6)).ok()?;
        let mut line = Vec::new();
        while line.last() != Some(&b'\n') && line.len() < MAX_LEN {
            let mut pipe = [PollFd::new(self.from.get_ref(), PollFlags::IN)];
            if self.from.buffer().is_empty() && poll(&mut pipe, Some(&timeout)) == Ok(0) {
                return None;
            }
            let available = self.from.fill_buf().ok()?.len() as u64;
            let read = (&mut self.from)
                .take(available)
                .read_until(b'\n', &mut line);
            read.ok().filter(|length| *length > 0)?;
        }
        Some(String::from_utf8_lossy_owned(line))
    }

    fn send_program(&mut self, processor: &str, libc: &str) -> Result<(), SshError> {
        let client = &self.login.client;
        let build = program::read(&client.builds, &program::build_for(processor));
        let build = build.map_err(|error| match error.kind() {
            ErrorKind::NotFound => {
                let why = format!("it has another processor, {processor}");
                self.not_started(why, build_advice(processor))
            }
            _ => SshError::local(error),
        })?;
        if let Some(why) = build.glibc.and_then(|it| glibc::obstacle(it, libc)) {
            return Err(self.not_started(why, STATIC_BUILD.to_owned()));
        }
        let is_own_build = processor == std::env::consts::ARCH;
        if is_own_build && self.upload.is_none() {
            self.upload = client.sources.await_turn();
        }
        if self.upload.is_some() {
            client.sources.await_logins();
        }
        self.offer = is_own_build.then(|| client.sources.offer()).flatten();
        let (length, url) = match &self.offer {
            Some(offer) => (build.bytes.len(), format!("http://{}/", offer.address)),
            None => (build.compressed().len(), String::new()),
        };
        self.send(format!("{length} {} {url}\n", build.fingerprint).as_bytes());
        if self.offer.is_none() {
            self.send(build.compressed());
        }
        Ok(())
    }

    fn send(&mut self, bytes: &[u8]) {
        // A failure shows when the next message is read.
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
