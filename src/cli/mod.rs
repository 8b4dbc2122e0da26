//! The command line: argument types, dispatch, rendering and exit codes.
//!
//! Invariant: this is the one folder that knows a terminal. A command resolves its arguments, calls
//! one function of `ops` and hands the report to [`output`].

mod apiserver;
mod args;
mod bundle;
mod certs;
mod change;
mod cluster;
mod cluster_args;
mod cluster_source;
mod command;
mod completions;
mod config;
mod error;
mod etcd;
mod etcdctl;
mod exit_code;
mod frontend;
mod habits;
mod init;
mod installed;
mod kept_program;
mod kubeadm;
mod logging;
mod man;
mod manifest;
mod member;
mod node;
pub mod output;
mod overview;
mod recipients;
mod reference;
mod resume;
mod runtime;
mod secrets;
mod snapshot;
mod status;
mod topology;
mod undo;
mod version;

use std::io::Write as _;

pub use args::{ChangeArgs, EtcdArgs, GlobalArgs, TimeoutArgs};
pub use cluster_args::{ClusterArgs, PkiArgs};
pub use command::{CommandLine, parse, run, tree};
pub use error::{CliError, Outcome};
pub use exit_code::ExitCode;
pub use logging::start_logging;
pub use reference::{Page as ReferencePage, reference};
pub use runtime::block_on;

/// Answers `ssh`, where it has started this program to ask for a password. None where this is any other run.
pub fn answer_to_ssh() -> Option<std::process::ExitCode> {
    let answer = crate::ops::ssh_hosts::answer_to_ssh()?;
    let said = answer.and_then(|password| writeln!(std::io::stdout(), "{}", *password).ok());
    Some(said.map_or(ExitCode::Failed, |()| ExitCode::Done).into())
}

/// Lets go of the hosts that were reached by ssh, once all has been said.
pub use crate::ops::ssh_hosts::release as release_hosts;
