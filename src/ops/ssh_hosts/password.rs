//! Passwords for `ssh` and for `sudo` on a host: from a file that only its owner reads, or from the person at the terminal.

use std::ffi::OsString;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use rustix::fs::{MemfdFlags, memfd_create};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use zeroize::Zeroizing;

use super::error::SshError;
use crate::ops::operator_file::{read_secret, read_text};
use crate::sys::look;
use crate::sys::process::KEPT_COMMAND;

/// Names the file.
pub(super) const VARIABLE: &str = "ETCDHA_SUDO_PASSWORD_FILE";

/// The one that was given last. Whoever has one login on many hosts is asked once.
static KNOWN: Mutex<Option<Zeroizing<String>>> = Mutex::new(None);

/// A password for a host, with a newline; `refused` is how many it has refused.
///
/// # Errors
/// There is no other, and nobody to ask.
pub(super) fn password(destination: &str, refused: usize) -> Result<Zeroizing<String>, SshError> {
    // One question at a time.
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = known.as_ref().filter(|_| refused == 0) {
        return Ok(known.clone());
    }
    let not_root = || SshError::NotRoot {
        destination: destination.to_owned(),
    };
    let given = match std::env::var_os(VARIABLE) {
        Some(path) if refused == 0 => read(Path::new(&path))?,
        Some(_) => return Err(not_root()),
        None => ask(destination).ok_or_else(not_root)?,
    };
    let line = Zeroizing::new(format!("{}\n", given.trim_end_matches(['\r', '\n'])));
    *known = Some(line.clone());
    Ok(line)
}

/// Names the file with the password that ssh is to log in with. Without it ssh asks by itself.
const SSH_VARIABLE: &str = "ETCDHA_SSH_PASSWORD_FILE";

/// Tells this program that ssh has started it to ask for a password, and where that is.
const ANSWER: &str = "ETCDHA_ANSWER_TO_SSH";

/// What ssh needs to log in with the password of the operator's file: variables that name this program for its questions. Empty
/// where there is no such file.
///
/// # Errors
/// The file can't be read, or others may read it.
pub(super) fn for_ssh() -> Result<Vec<(&'static str, OsString)>, SshError> {
    // In memory alone: ssh starts this program, which reads it there.
    static GIVEN: Mutex<Option<File>> = Mutex::new(None);
    let Some(path) = std::env::var_os(SSH_VARIABLE) else {
        return Ok(Vec::new());
    };
    let here = |error: &dyn std::error::Error| SshError::Here(error.to_string());
    let mut given = GIVEN.lock().unwrap_or_else(PoisonError::into_inner);
    if given.is_none() {
        let password = read(Path::new(&path))?;
        let memory = memfd_create("password", MemfdFlags::CLOEXEC).map_err(|error| here(&error))?;
        let mut memory = File::from(memory);
        memory
            .write_all(password.trim_end_matches(['\r', '\n']).as_bytes())
            .map_err(|error| here(&error))?;
        *given = Some(memory);
    }
    let number = given.as_ref().map_or(-1, AsRawFd::as_raw_fd);
    let own = std::env::current_exe().map_err(|error| here(&error))?;
    let place = format!("/proc/{}/fd/{number}", std::process::id());
    Ok(vec![
        ("SSH_ASKPASS", own.into()),
        ("SSH_ASKPASS_REQUIRE", "force".into()),
        (ANSWER, place.into()),
    ])
}

/// Answers ssh, where it has started this program to ask for a password; none where this is any other run. Other questions, such as
/// whether a host is the right one, get no answer.
pub fn answer_to_ssh() -> Option<Option<Zeroizing<String>>> {
    let place = std::env::var_os(ANSWER)?;
    let question = std::env::args().nth(1).unwrap_or_default();
    // On its way to become that ssh.
    if question == KEPT_COMMAND {
        return None;
    }
    let is_password = question.to_lowercase().contains("password");
    let password = std::fs::read_to_string(place).ok().map(Zeroizing::new);
    Some(password.filter(|_| is_password))
}

/// Reads a password that its owner alone may read.
fn read(path: &Path) -> Result<Zeroizing<String>, SshError> {
    // Nobody else reads a pipe of this run.
    let text = match look::is_file(path) {
        true => read_secret(path).map_err(|error| error.to_string()),
        false => read_text(path)
            .map(Zeroizing::new)
            .map_err(|error| error.to_string()),
    };
    text.map_err(SshError::Here)
}

fn ask(destination: &str) -> Option<Zeroizing<String>> {
    let mut terminal = File::options()
        .read(true)
        .write(true)
        .open("/dev/tty")
        .ok()?;
    let before = tcgetattr(&terminal).ok()?;
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    write!(terminal, "Password for sudo on {destination}: ").ok()?;
    tcsetattr(&terminal, OptionalActions::Flush, &silent).ok()?;
    let mut line = Zeroizing::new(String::new());
    let read = BufReader::new(&terminal).read_line(&mut line);
    let _ = tcsetattr(&terminal, OptionalActions::Flush, &before);
    let _ = writeln!(terminal);
    read.ok().filter(|length| *length > 0).map(|_| line)
}
