//! `etcdha frontend`: one virtual address for the apiservers, balanced by this node's kernel.

mod check;
mod clean;
mod controller;
mod controller_client;
mod drain;
mod install;
mod lint;
mod log;
mod on_nodes;
mod once;
mod plan;
mod probe;
mod status;
mod target;
mod write;

use clap::{Args, Subcommand};
use etcdha_workflow::frontend::local::FrontendError;
pub(super) use install::kind as parse_kind;

use super::error::{CliError, Outcome};
use super::output::Output;
use super::session::Session;

/// Balance one virtual address over the apiservers, in this node's kernel
#[derive(Args, Debug)]
pub(super) struct FrontendArgs {
    #[command(subcommand)]
    command: FrontendCommand,
}

#[derive(Debug, Subcommand)]
enum FrontendCommand {
    Check(Box<check::CheckArgs>),
    Clean(Box<clean::CleanArgs>),
    Drain(Box<drain::DrainArgs>),
    Install(Box<install::InstallArgs>),
    Lint(lint::LintArgs),
    Once(Box<once::OnceArgs>),
    Probe(Box<probe::ProbeArgs>),
    // Installed units and pods use the old name.
    #[command(alias = "care")]
    Run(Box<controller::ControllerArgs>),
    Status(Box<status::StatusArgs>),
    Undrain(Box<drain::UndrainArgs>),
    Write(Box<write::WriteArgs>),
}

pub(super) fn run(args: &FrontendArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        FrontendCommand::Check(args) => check::run(args, session, output),
        FrontendCommand::Clean(args) => clean::run(args, session, output),
        FrontendCommand::Drain(args) => drain::drain(args, session, output),
        FrontendCommand::Install(args) => install::run(args, session, output),
        FrontendCommand::Lint(args) => lint::run(args, session, output),
        FrontendCommand::Once(args) => once::run(args, session, output),
        FrontendCommand::Probe(args) => probe::run(args, output),
        FrontendCommand::Run(args) => controller::run(args, session, output),
        FrontendCommand::Status(args) => status::run(args, session, output),
        FrontendCommand::Undrain(args) => drain::undrain(args, session, output),
        FrontendCommand::Write(args) => write::run(args, session, output),
    }
}

/// A refusal keeps its id; everything else is a failure with its causes.
fn frontend_error(error: FrontendError) -> CliError {
    match error {
        FrontendError::Refused(refusal) => CliError::refusal(refusal),
        error => CliError::from(error),
    }
}
