//! The command line: argument types, dispatch, rendering and exit codes.
//!
//! Invariant: only this crate uses the terminal. A command resolves its arguments, has a workflow
//! observe and plan, applies the plan through `change`, and hands the report to [`output`].

mod abandon;
mod apiserver;
mod apply;
mod args;
mod bundle;
mod certs;
mod change;
mod cluster_args;
mod cluster_source;
mod command;
mod completions;
mod config;
mod discover;
mod doctor;
mod error;
mod etcd;
mod etcdctl;
mod exit_code;
mod exporter;
mod frontend;
mod help;
mod history;
mod init;
mod init_hosts;
mod invocation;
mod kubeconfig;
mod lint;
mod logging;
mod maintenance;
mod man;
mod member;
mod node;
pub mod output;
mod overview;
mod packages;
mod program_path;
mod recipients;
mod recover;
mod reference;
mod render;
mod reset;
mod restore;
mod resume;
mod runtime;
mod secrets;
mod session;
mod snapshot;
mod status;
mod suggestions;
mod supervised_child;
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

/// Prints the password if `ssh` started this program as its askpass helper. Returns `None` for any
/// other run.
pub fn run_as_askpass() -> Option<std::process::ExitCode> {
    let answer = etcdha_workflow::ssh::run_as_askpass()?;
    let printed = answer.and_then(|password| writeln!(std::io::stdout(), "{}", *password).ok());
    Some(printed.map_or(ExitCode::Failed, |()| ExitCode::Done).into())
}
