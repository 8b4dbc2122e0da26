//! Where receipts, backups and locks are kept.

use std::path::{Path, PathBuf};

use clap::{ArgMatches, Args};
use etcdha_model::host::HOST_STATE;
use etcdha_model::shell_word;

/// The environment variable for `--state-dir`.
const VARIABLE: &str = "ETCDHA_STATE_DIR";

/// Where etcdha keeps its state.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Behaviour")]
pub(in crate::cli) struct StateArgs {
    /// Directory for receipts, backups and locks [default: /var/lib/etcdha for root,
    /// $XDG_STATE_HOME/etcdha or ~/.local/state/etcdha for others]
    #[arg(long, value_name = "DIR")]
    state_dir: Option<PathBuf>,
}

impl StateArgs {
    /// The flag of any command. One that lacks it still reads receipts, so the variable counts.
    pub(in crate::cli) fn of(matches: &ArgMatches) -> Self {
        let named = matches.try_get_one::<PathBuf>("state_dir").ok().flatten();
        Self {
            state_dir: named
                .cloned()
                .or_else(|| std::env::var_os(VARIABLE).map(PathBuf::from)),
        }
    }
    /// Returns the directory given with `--state-dir`, if any.
    pub(in crate::cli) fn named(&self) -> Option<&Path> {
        self.state_dir.as_deref()
    }

    /// Returns the directory given with `--state-dir`, or this user's default.
    pub(in crate::cli) fn dir(&self) -> PathBuf {
        let named = self.state_dir.clone();
        named.unwrap_or_else(|| {
            default_dir(rustix::process::geteuid().is_root(), |name| {
                std::env::var_os(name).map(PathBuf::from)
            })
        })
    }
}

/// Returns the flag that another command needs to use the same state directory; empty if none.
pub(in crate::cli) fn flag_for(state: &Path) -> String {
    let default = StateArgs { state_dir: None }.dir();
    if state == default || std::env::var_os(VARIABLE).is_some() {
        String::new()
    } else {
        format!(" --state-dir {}", shell_word(state))
    }
}

/// Root uses the host's state directory. Other users use their home, as in the XDG Base Directory
/// Specification 0.8, which requires relative paths to be ignored.
fn default_dir(is_root: bool, variable: impl Fn(&str) -> Option<PathBuf>) -> PathBuf {
    let absolute = |name| variable(name).filter(|path| path.is_absolute());
    let host_dir = PathBuf::from(HOST_STATE);
    if is_root {
        return host_dir;
    }
    let state = absolute("XDG_STATE_HOME")
        .or_else(|| absolute("HOME").map(|home| home.join(".local/state")));
    state.map_or(host_dir, |state| state.join("etcdha"))
}

pub(in crate::cli) fn receipts(state: &Path) -> PathBuf {
    state.join("receipts")
}

/// Returns the directory for backups of replaced or removed files, on the host they came from.
pub(in crate::cli) fn backups(state: &Path) -> PathBuf {
    state.join("backups")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_non_root_user_keeps_state_in_the_home_directory() {
        let none = |_: &str| None;
        let home = |name: &str| (name == "HOME").then(|| PathBuf::from("/home/ada"));
        let relative = |name: &str| match name {
            "XDG_STATE_HOME" => Some(PathBuf::from("state")),
            name => home(name),
        };
        let both = |name: &str| match name {
            "XDG_STATE_HOME" => Some(PathBuf::from("/state")),
            name => home(name),
        };
        let host = Path::new("/var/lib/etcdha");
        assert_eq!(default_dir(true, both), host);
        assert_eq!(default_dir(false, none), host);
        let at_home = Path::new("/home/ada/.local/state/etcdha");
        assert_eq!(default_dir(false, home), at_home);
        assert_eq!(default_dir(false, relative), at_home);
        assert_eq!(default_dir(false, both), Path::new("/state/etcdha"));
    }

    #[test]
    fn the_directory_is_known_whatever_the_command_is() {
        let command = StateArgs::augment_args(clap::Command::new("undo"));
        let matches = command.get_matches_from(["undo", "--state-dir", "/a"]);
        assert_eq!(StateArgs::of(&matches).dir(), Path::new("/a"));
    }
}
