//! Passwords for `ssh` and for `sudo` on a host, read from a file that only its owner can read, or
//! from the terminal.

use std::ffi::OsString;
use std::fs::File;
use std::io::Write;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::Mutex;

use etcdha_host::locked;
use etcdha_host::process::SUPERVISED_COMMAND;
use rustix::fs::{MemfdFlags, memfd_create};
use zeroize::Zeroizing;

use super::error::SshError;
use etcdha_host::operator_file::{read_secret, read_text};

/// The environment variable that names the file with the sudo password.
pub(super) const SUDO_VARIABLE: &str = "ETCDHA_SUDO_PASSWORD_FILE";

/// The passwords that one command has read.
#[derive(Default)]
pub(super) struct Passwords {
    /// The most recent one for sudo, so that a user with the same login on many hosts is asked
    /// once.
    sudo: Mutex<Option<Zeroizing<String>>>,
    /// The one for ssh, in a memfd that the askpass helper reads.
    ssh: Mutex<Option<File>>,
}

/// The environment variable that names the file with the ssh password. Without it, ssh prompts.
const SSH_VARIABLE: &str = "ETCDHA_SSH_PASSWORD_FILE";

/// Set when ssh starts this program as its askpass helper; holds the path of the password.
const ASKPASS_VARIABLE: &str = "ETCDHA_ANSWER_TO_SSH";

impl Passwords {
    /// The sudo password for a host, with a newline. `refused` counts those that it has rejected.
    ///
    /// # Errors
    /// There is no other password to try, and no terminal to ask on.
    pub(super) fn for_sudo(
        &self,
        destination: &str,
        refused: usize,
    ) -> Result<Zeroizing<String>, SshError> {
        // One prompt at a time.
        let mut known = locked(&self.sudo);
        if let Some(known) = known.as_ref().filter(|_| refused == 0) {
            return Ok(known.clone());
        }
        let not_root = || SshError::NotRoot {
            why: if refused == 0 {
                "it wants a password"
            } else {
                "it rejects the password"
            }
            .to_owned(),
            destination: destination.to_owned(),
        };
        let given = match std::env::var_os(SUDO_VARIABLE) {
            Some(path) if refused == 0 => read(SUDO_VARIABLE, Path::new(&path))?,
            Some(_) => return Err(not_root()),
            None => prompt_on_terminal(destination).ok_or_else(not_root)?,
        };
        let line = Zeroizing::new(format!("{}\n", given.trim_end_matches(['\r', '\n'])));
        *known = Some(line.clone());
        Ok(line)
    }

    /// True if the operator has named a file with the ssh password.
    pub(super) fn has_ssh_file() -> bool {
        std::env::var_os(SSH_VARIABLE).is_some()
    }

    /// The environment that makes ssh use this program as its askpass helper, to log in with the
    /// password from the operator's file. Empty if there is no such file.
    ///
    /// # Errors
    /// The file can't be read, or others may read it.
    pub(super) fn askpass_environment(&self) -> Result<Vec<(&'static str, OsString)>, SshError> {
        let Some(path) = std::env::var_os(SSH_VARIABLE) else {
            return Ok(Vec::new());
        };
        let local_error = |error: &dyn std::error::Error| SshError::Local(error.to_string());
        let mut given = locked(&self.ssh);
        if given.is_none() {
            let password = read(SSH_VARIABLE, Path::new(&path))?;
            let memory = memfd_create("password", MemfdFlags::CLOEXEC)
                .map_err(|error| local_error(&error))?;
            let mut memory = File::from(memory);
            memory
                .write_all(password.trim_end_matches(['\r', '\n']).as_bytes())
                .map_err(|error| local_error(&error))?;
            *given = Some(memory);
        }
        let number = given.as_ref().map_or(-1, AsRawFd::as_raw_fd);
        let own = std::env::current_exe().map_err(|error| local_error(&error))?;
        let password_path = format!("/proc/{}/fd/{number}", std::process::id());
        Ok(vec![
            ("SSH_ASKPASS", own.into()),
            ("SSH_ASKPASS_REQUIRE", "force".into()),
            (ASKPASS_VARIABLE, password_path.into()),
        ])
    }
}

/// Acts as ssh's askpass helper. Returns `None` if this process was not started as one, and
/// `Some(None)` for prompts that are not for a password, such as a host key confirmation.
pub fn run_as_askpass() -> Option<Option<Zeroizing<String>>> {
    let password_path = std::env::var_os(ASKPASS_VARIABLE)?;
    let prompt = std::env::args().nth(1).unwrap_or_default();
    // This process is the wrapper that is about to exec ssh.
    if prompt == SUPERVISED_COMMAND {
        return None;
    }
    let is_password = prompt.to_lowercase().contains("password");
    let password = std::fs::read_to_string(password_path)
        .ok()
        .map(Zeroizing::new);
    Some(password.filter(|_| is_password))
}

/// Reads a password that its owner alone may read.
fn read(variable: &str, path: &Path) -> Result<Zeroizing<String>, SshError> {
    // The value is not shown: it may be the password itself.
    if !path.exists() {
        let what = format!(
            "{variable} does not name a file; expected the path of a file with the password"
        );
        return Err(SshError::Local(what));
    }
    // A pipe is private to this run, so its permissions are not checked.
    let text = if path.is_file() {
        read_secret(path).map_err(|error| error.to_string())
    } else {
        read_text(path)
            .map(Zeroizing::new)
            .map_err(|error| error.to_string())
    };
    let text = text.map_err(SshError::Local)?;
    // Trying another password than the one in the file could lock the account.
    if text.contains(char::REPLACEMENT_CHARACTER) {
        let what = format!("the file that {variable} names is not UTF-8; save it as UTF-8");
        return Err(SshError::Local(what));
    }
    Ok(text)
}

fn prompt_on_terminal(destination: &str) -> Option<Zeroizing<String>> {
    let typed = rpassword::prompt_password(format!("Password for sudo on {destination}: "));
    typed.ok().map(Zeroizing::new)
}
