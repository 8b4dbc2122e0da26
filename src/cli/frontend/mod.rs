//! `etcdha frontend`: one virtual address for the apiservers, balanced by this node's kernel.

mod check;
mod clean;
mod controller;
mod controller_client;
mod drain;
mod install;
mod log;
mod on_nodes;
mod once;
mod plan;
mod probe;
mod remove;
mod status;
mod target;

use clap::{Args, Subcommand};
use etcdha_workflow::frontend::local::FrontendError;
pub(super) use install::kind as parse_kind;

use super::error::{CliError, Outcome};
use super::output::Output;
use super::session::Session;
use super::{lint, render};

/// Give the nodes one address for all apiservers
#[derive(Args, Debug)]
pub(super) struct FrontendArgs {
    #[command(subcommand)]
    command: FrontendCommand,
}

#[derive(Debug, Subcommand)]
enum FrontendCommand {
    Install(Box<install::InstallArgs>),
    Remove(Box<remove::RemoveArgs>),
    Status(Box<status::StatusArgs>),
    Check(Box<check::CheckArgs>),
    Drain(Box<drain::DrainArgs>),
    Undrain(Box<drain::UndrainArgs>),
    // Installed units and pods use the old name.
    #[command(alias = "care")]
    Run(Box<controller::ControllerArgs>),
    Once(Box<once::OnceArgs>),
    Probe(Box<probe::ProbeArgs>),
    /// Now: etcdha frontend remove --this-host
    #[command(hide = true)]
    Clean(Box<clean::CleanArgs>),
    /// Now: etcdha lint
    #[command(hide = true)]
    Lint(lint::proxies::LintArgs),
    /// Now: etcdha render frontend
    #[command(hide = true)]
    Write(Box<render::frontend::WriteArgs>),
}

pub(super) fn run(args: &FrontendArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        FrontendCommand::Check(args) => check::run(args, session, output),
        FrontendCommand::Clean(args) => clean::run(args, session, output),
        FrontendCommand::Drain(args) => drain::drain(args, session, output),
        FrontendCommand::Install(args) => install::run(args, session, output),
        FrontendCommand::Lint(args) => lint::proxies::run(args, session, output),
        FrontendCommand::Once(args) => once::run(args, session, output),
        FrontendCommand::Probe(args) => probe::run(args, output),
        FrontendCommand::Run(args) => controller::run(args, session, output),
        FrontendCommand::Status(args) => status::run(args, session, output),
        FrontendCommand::Undrain(args) => drain::undrain(args, session, output),
        FrontendCommand::Write(args) => render::frontend::run(args, session, output),
        FrontendCommand::Remove(args) => remove::run(args, session, output),
    }
}

/// A refusal keeps its id; everything else is a failure with its causes.
pub(super) fn frontend_error(error: FrontendError) -> CliError {
    match error {
        FrontendError::Refused(refusal) => CliError::refusal(refusal),
        error => CliError::from(error),
    }
}
