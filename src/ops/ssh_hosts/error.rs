//! Why a host can't be reached by ssh, and what to do about it.

use super::password::VARIABLE;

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
    /// The client that the cluster file names is no program here.
    #[error("{0} is no program of this machine")]
    NoClient(String),
    /// A file or directory of this machine stands in the way.
    #[error("{0}")]
    Here(String),
    /// `ssh` says so.
    #[error("ssh {destination} failed: {said}")]
    Failed {
        /// The host.
        destination: String,
        /// Its last words.
        said: String,
    },
    /// The login works, and etcdha can't be started there.
    #[error("{destination}: {why}")]
    NotStarted {
        /// The host.
        destination: String,
        /// What stands in the way.
        why: String,
        /// What to do about it.
        fix: String,
    },
    /// Whoever logs in there is not root, and can't become it.
    #[error("{destination}: this login is not root, and sudo does not make it root")]
    NotRoot {
        /// The host.
        destination: String,
    },
}

impl SshError {
    /// The failure of an `ssh` that has said this.
    pub(super) fn of_ssh(destination: &str, said: &str) -> Self {
        let last = said.lines().map(str::trim).rfind(|line| !line.is_empty());
        Self::Failed {
            destination: destination.to_owned(),
            said: last.unwrap_or("no answer").to_owned(),
        }
    }

    /// A failure on this machine.
    pub(super) fn here(error: impl std::fmt::Display) -> Self {
        Self::Here(error.to_string())
    }

    /// True where `ssh` might succeed if it could ask somebody. Proxies and other clients have their own words for that, so only
    /// the network's are known.
    pub(super) fn may_be_asked(&self) -> bool {
        let in_vain = [
            "connect to host",
            "resolve hostname",
            "timed out",
            "no answer",
        ];
        matches!(self, Self::Failed { said, .. } if !in_vain.iter().any(|it| said.contains(it)))
    }

    /// What to do about it.
    pub fn fix(&self) -> String {
        match self {
            Self::Missing { package, .. } => format!("install the package {package}"),
            Self::NoClient(_) => "name another one: ssh.command in the cluster file".to_owned(),
            Self::Here(_) => "remove it, or make room".to_owned(),
            Self::Failed { destination, .. } => format!("try it by hand: ssh {destination}"),
            Self::NotStarted { fix, .. } => fix.clone(),
            Self::NotRoot { destination } => format!(
                "log in as root (ssh: root@{}), or name the file with the user's password: {VARIABLE}=FILE",
                destination.rsplit('@').next().unwrap_or_default()
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_person_could_answer_is_asked() {
        let asks = |said| SshError::of_ssh("m1", said).may_be_asked();
        assert!(asks("root@m1: Permission denied (publickey,password).\r\n"));
        // All that is left of a jump host's question.
        assert!(asks("Connection closed by UNKNOWN port 65535\n"));
        assert!(!asks(
            "ssh: connect to host m1 port 22: Connection refused\n"
        ));
        assert!(!asks(""));
    }
}
