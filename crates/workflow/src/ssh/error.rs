//! Why a host can't be reached by ssh, and what to do about it.

use super::password::SUDO_VARIABLE;

/// Why a host can't be reached.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SshError {
    /// This machine lacks a program.
    #[error("{program} is missing on this machine")]
    Missing {
        /// The program.
        program: &'static str,
        /// The package that has it.
        package: &'static str,
    },
    /// The ssh client that the cluster file names does not exist on this machine.
    #[error("{0} is not a program on this machine")]
    NoClient(String),
    /// A local operation failed, such as creating a file.
    #[error("{0}")]
    Local(String),
    /// `ssh` failed.
    #[error("ssh {destination} failed: {output}")]
    Failed {
        /// The host.
        destination: String,
        /// The last line of its error output.
        output: String,
    },
    /// The login works, but etcdha can't be started there.
    #[error("{destination}: {why}")]
    NotStarted {
        /// The host.
        destination: String,
        /// The reason.
        why: String,
        /// What to do about it.
        fix: String,
    },
    /// The login user is not root, and can't become root.
    #[error("{destination}: this login is not root, and sudo does not make it root")]
    NotRoot {
        /// The host.
        destination: String,
    },
}

impl SshError {
    /// The error for an `ssh` that failed with this output.
    pub(super) fn of_ssh(destination: &str, output: &str) -> Self {
        let last = output.lines().map(str::trim).rfind(|line| !line.is_empty());
        Self::Failed {
            destination: destination.to_owned(),
            output: last.unwrap_or("no answer").to_owned(),
        }
    }

    /// An error on this machine.
    pub(super) fn local(error: impl std::fmt::Display) -> Self {
        Self::Local(error.to_string())
    }

    /// Whether `ssh` might succeed if it could prompt the user. Proxies and other clients word that
    /// differently, so everything counts except the known network errors.
    pub(super) fn may_need_prompt(&self) -> bool {
        let network_errors = [
            "connect to host",
            "resolve hostname",
            "timed out",
            "no answer",
        ];
        matches!(self, Self::Failed { output, .. } if !network_errors.iter().any(|it| output.contains(it)))
    }

    /// What to do about it.
    pub fn fix(&self) -> String {
        match self {
            Self::Missing { package, .. } => format!("install the package {package}"),
            Self::NoClient(_) => "name another one: ssh.command in the cluster file".to_owned(),
            Self::Local(_) => "remove it, or make room".to_owned(),
            Self::Failed { destination, .. } => format!("try it by hand: ssh {destination}"),
            Self::NotStarted { fix, .. } => fix.clone(),
            Self::NotRoot { destination } => format!(
                "log in as root (ssh: root@{}), or name the file with the user's password: {SUDO_VARIABLE}=FILE",
                destination.rsplit('@').next().unwrap_or_default()
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failures_that_a_prompt_could_fix_are_retried() {
        let asks = |output| SshError::of_ssh("m1", output).may_need_prompt();
        assert!(asks("root@m1: Permission denied (publickey,password).\r\n"));
        // All that is visible of a jump host's failed prompt.
        assert!(asks("Connection closed by UNKNOWN port 65535\n"));
        assert!(!asks(
            "ssh: connect to host m1 port 22: Connection refused\n"
        ));
        assert!(!asks(""));
    }
}
