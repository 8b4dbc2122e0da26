//! Starts the agent as root through `sudo`, for hosts where that needs a password.
//!
//! `sudo` gets a pseudoterminal for its prompt. Some hosts require one (`requiretty`), and it keeps
//! stdin and stdout free for the agent protocol.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ChildStderr;
use std::thread;
use std::time::Duration;

use etcdha_host::process::{exec_on_terminal, find_in_path, start_self};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use zeroize::Zeroizing;

use crate::ssh::MARKER;

/// The prompt that `sudo` is told to use, because its default one is localized.
const PROMPT: &str = "etcdha-sudo:";

/// The polling interval while nothing has the terminal open.
const INTERVAL: Duration = Duration::from_millis(10);

/// Runs `node serve` as root. The password comes through stdin, one line for each prompt.
///
/// # Errors
/// No pseudoterminal is available, or talking to the client fails.
pub fn serve_as_root() -> io::Result<()> {
    // Without sudo nobody would open the terminal, and reading it would block.
    if find_in_path("sudo", std::env::var_os("PATH").as_deref()).is_none() {
        return send_status("no-root sudo is not installed");
    }
    let terminal = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC)?;
    grantpt(&terminal)?;
    unlockpt(&terminal)?;
    let name = ptsname(&terminal, Vec::new())?;
    let name = OsString::from(name.to_string_lossy().into_owned());
    let mut sudo = start_self(&["node".into(), "sudo".into(), name])?;
    let errors = sudo.stderr.take();
    let last_error = thread::spawn(|| errors.and_then(forward_errors));
    let mut terminal = File::from(terminal);
    let (mut output, mut byte) = (Vec::new(), [0]);
    loop {
        match terminal.read(&mut byte) {
            Ok(1) => output.push(byte[0]),
            // The other end of the terminal is not open yet, or no longer.
            _ => match sudo.try_wait()? {
                None => thread::sleep(INTERVAL),
                Some(ended) if ended.success() => return Ok(()),
                Some(_) => break,
            },
        }
        if output.ends_with(PROMPT.as_bytes()) {
            output.clear();
            send_status("password")?;
            let Some(password) = next_line()? else {
                return Ok(());
            };
            terminal.write_all(password.as_bytes())?;
        }
    }
    let output = String::from_utf8_lossy(&output);
    let on_terminal = output.lines().map(str::trim).rfind(|line| !line.is_empty());
    let last_error = last_error.join().ok().flatten();
    let why = last_error.as_deref().or(on_terminal).unwrap_or_default();
    send_status(&format!("no-root {why}"))
}

/// Passes on what sudo and the agent write to stderr. Returns the last line that may say why sudo
/// has refused: a second one only adds that it has been reported.
fn forward_errors(errors: ChildStderr) -> Option<String> {
    let lines = BufReader::new(errors).split(b'\n').map_while(Result::ok);
    let lines = lines.map(|line| String::from_utf8_lossy(&line).trim().to_owned());
    lines
        .inspect(|line| drop(writeln!(io::stderr(), "{line}")))
        .filter(|line| !line.is_empty() && !line.starts_with("This incident"))
        .last()
}

fn send_status(status: &str) -> io::Result<()> {
    let mut to = io::stdout();
    writeln!(to, "\n{MARKER} {status}")?;
    to.flush()
}

/// Reads one line without buffering, because what follows is for the agent.
fn next_line() -> io::Result<Option<Zeroizing<String>>> {
    const MAX_LEN: usize = 4096;
    let mut line = Zeroizing::new(Vec::with_capacity(MAX_LEN));
    let mut byte = [0];
    while line.last() != Some(&b'\n') && line.len() < MAX_LEN {
        if rustix::io::read(io::stdin(), &mut byte)? == 0 {
            return Ok(None);
        }
        line.push(byte[0]);
    }
    Ok(Some(Zeroizing::new(
        String::from_utf8_lossy(&line).into_owned(),
    )))
}

/// Replaces this process with `sudo` on `terminal`. Returns only if that fails.
pub fn exec_sudo(terminal: &Path) -> io::Error {
    let own = std::env::current_exe().unwrap_or_else(|_| PathBuf::from("etcdha"));
    let args = ["-p", PROMPT, "--"].map(OsString::from);
    let args = [&args[..], &[own.into(), "node".into(), "serve".into()]].concat();
    let path = std::env::var_os("PATH");
    match find_in_path("sudo", path.as_deref()) {
        Some(sudo) => exec_on_terminal(terminal, &sudo, &args),
        None => io::Error::new(io::ErrorKind::NotFound, "sudo is missing"),
    }
}
