//! `etcdha node`: the hosts themselves, before and after etcd runs there.

mod check;
mod clean;
mod hand_back;
mod join;
pub(super) mod packages;
mod prepare;
mod repair;

use crate::cli::doctor::RepairCall;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use etcdha_model::request::{Request, SetupRequest};
use etcdha_workflow::{node, ssh};

use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::output::Output;
use super::session::Session;

/// Check, prepare and repair hosts, or take etcdha off them
#[derive(Args, Debug)]
pub(super) struct NodeArgs {
    #[command(subcommand)]
    command: NodeCommand,
}

impl NodeArgs {
    pub(super) fn for_repair(request: &Request, call: &RepairCall<'_>) -> Result<Self, CliError> {
        let command = match request {
            Request::Repair(request) => {
                NodeCommand::Repair(repair::RepairArgs::for_repair(request, call).into())
            }
            Request::Setup(SetupRequest::PrepareNodes {
                names,
                packages: None,
            }) => NodeCommand::Prepare(prepare::PrepareArgs::for_repair(names, call)?),
            _ => return Err(call.unsupported()),
        };
        Ok(Self { command })
    }
}

#[derive(Debug, Subcommand)]
enum NodeCommand {
    Check(check::CheckArgs),
    Prepare(prepare::PrepareArgs),
    Join(Box<join::JoinArgs>),
    Repair(Box<repair::RepairArgs>),
    Clean(Box<clean::CleanArgs>),
    Packages(packages::PackagesArgs),
    /// Run as the agent of an etcdha on another machine; for internal use
    #[command(hide = true)]
    Serve,
    /// Check that this copy is the one that was uploaded
    #[command(hide = true)]
    Arrived {
        /// Release and digest
        proof: String,
    },
    /// Run the agent as root, using sudo
    #[command(hide = true)]
    BecomeRoot,
    /// Exec sudo on a separate terminal
    #[command(hide = true)]
    Sudo {
        /// The terminal
        terminal: PathBuf,
    },
}

pub(super) fn run(args: &NodeArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        NodeCommand::Check(args) => return check::run(args, session, output),
        NodeCommand::Prepare(args) => return prepare::run(args, session, output),
        NodeCommand::Join(args) => return join::run(args, session, output),
        NodeCommand::Repair(args) => return repair::run(args, session, output),
        NodeCommand::Clean(args) => return clean::run(args, session, output),
        NodeCommand::Packages(args) => return packages::run(args, session, output),
        NodeCommand::Serve => etcdha_workflow::agent::serve().map_err(CliError::from)?,
        NodeCommand::Arrived { proof } => {
            ssh::verify_upload(proof).map_err(CliError::from)?;
        }
        NodeCommand::BecomeRoot => node::sudo::serve_as_root().map_err(CliError::from)?,
        NodeCommand::Sudo { terminal } => return Err(node::sudo::exec_sudo(terminal).into()),
    }
    Ok(ExitCode::Done)
}
