//! `etcdha snapshot schedule`: one file per subcommand.

mod backup_key;
mod follow;
mod hosts;
mod install;
mod job;
mod remove;
mod run;

use clap::{Args, Subcommand};

use crate::cli::doctor::RepairCall;
use crate::cli::error::CliError;
use crate::cli::error::Outcome;
use crate::cli::output::Output;
use crate::cli::session::Session;

/// Take and prune snapshots on a schedule
#[derive(Args, Debug)]
pub(super) struct ScheduleArgs {
    #[command(subcommand)]
    command: ScheduleCommand,
}

impl ScheduleArgs {
    pub(super) fn for_repair(call: &RepairCall<'_>) -> Result<Self, CliError> {
        Ok(Self {
            command: ScheduleCommand::Install(install::InstallArgs::for_repair(call)?.into()),
        })
    }
}

#[derive(Debug, Subcommand)]
enum ScheduleCommand {
    Install(Box<install::InstallArgs>),
    Remove(remove::RemoveArgs),
    Run(Box<run::RunArgs>),
    Follow(Box<follow::FollowArgs>),
}

pub(super) fn run(args: &ScheduleArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        ScheduleCommand::Follow(args) => follow::run(args, session, output),
        ScheduleCommand::Install(args) => install::run(args, session, output),
        ScheduleCommand::Remove(args) => remove::run(args, session, output),
        ScheduleCommand::Run(args) => run::run(args, session, output),
    }
}
