//! `etcdha node`: the hosts themselves, before and after etcd runs there.

mod check;
mod clean;
mod prepare;

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::args::GlobalArgs;
use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::output::Output;
use crate::ops::{node_serve, node_sudo, ssh_hosts};

/// Check and prepare hosts, or remove etcdha from them
#[derive(Args, Debug)]
pub(super) struct NodeArgs {
    #[command(subcommand)]
    command: NodeCommand,
}

#[derive(Debug, Subcommand)]
enum NodeCommand {
    Check(check::CheckArgs),
    Prepare(prepare::PrepareArgs),
    Clean(Box<clean::CleanArgs>),
    /// Do what a run on another machine wants done here; etcdha starts itself so
    #[command(hide = true)]
    Serve,
    /// Check that this copy is the one that was sent
    #[command(hide = true)]
    Arrived {
        /// Release and digest
        proof: String,
    },
    /// Serve as root, by sudo
    #[command(hide = true)]
    BecomeRoot,
    /// Become sudo on a terminal of its own
    #[command(hide = true)]
    Sudo {
        /// The terminal
        terminal: PathBuf,
    },
}

pub(super) fn run(args: &NodeArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    match &args.command {
        NodeCommand::Check(args) => return check::run(args, global, output),
        NodeCommand::Prepare(args) => return prepare::run(args, global, output),
        NodeCommand::Clean(args) => return clean::run(args, global, output),
        NodeCommand::Serve => node_serve::serve().map_err(CliError::from)?,
        NodeCommand::Arrived { proof } => ssh_hosts::arrived(proof).map_err(CliError::from)?,
        NodeCommand::BecomeRoot => node_sudo::serve_as_root().map_err(CliError::from)?,
        NodeCommand::Sudo { terminal } => return Err(node_sudo::ask_on(terminal).into()),
    }
    Ok(ExitCode::Done)
}
