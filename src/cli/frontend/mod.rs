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

use crate::cli::doctor::RepairCall;
use clap::{Args, Subcommand};
use etcdha_model::NodeName;
use etcdha_workflow::frontend::local::FrontendError;
pub(super) use install::kind as parse_kind;

use super::error::{CliError, Outcome};
use super::output::Output;
use super::session::Session;

/// Give the nodes one address for all apiservers
#[derive(Args, Debug)]
pub(super) struct FrontendArgs {
    #[command(subcommand)]
    command: FrontendCommand,
}

impl FrontendArgs {
    pub(super) fn for_repair(
        names: &[NodeName],
        by: Option<&str>,
        image: Option<&str>,
        call: &RepairCall<'_>,
    ) -> Result<Self, CliError> {
        let install = install::InstallArgs::for_repair(names, by, image, call)?;
        Ok(Self {
            command: FrontendCommand::Install(install.into()),
        })
    }
}

#[derive(Debug, Subcommand)]
enum FrontendCommand {
    Install(Box<install::InstallArgs>),
    Remove(Box<remove::RemoveArgs>),
    Status(Box<status::StatusArgs>),
    Check(Box<check::CheckArgs>),
    Drain(Box<drain::DrainArgs>),
    Undrain(Box<drain::UndrainArgs>),
    #[command(alias = etcdha_steps::former_names::INSTALLED_FRONTEND_RUN)]
    Run(Box<controller::ControllerArgs>),
    Once(Box<once::OnceArgs>),
    Probe(Box<probe::ProbeArgs>),
}

pub(super) fn run(args: &FrontendArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        FrontendCommand::Check(args) => check::run(args, session, output),
        FrontendCommand::Drain(args) => drain::drain(args, session, output),
        FrontendCommand::Install(args) => install::run(args, session, output),
        FrontendCommand::Once(args) => once::run(args, session, output),
        FrontendCommand::Probe(args) => probe::run(args, output),
        FrontendCommand::Run(args) => controller::run(args, session, output),
        FrontendCommand::Status(args) => status::run(args, session, output),
        FrontendCommand::Undrain(args) => drain::undrain(args, session, output),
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
