//! `etcdha bundle`: files for hosts that can't be reached from here.

mod apply;
mod create;
mod inspect;

use clap::{Args, Subcommand};

use super::error::Outcome;
use super::output::Output;
use super::session::Session;

/// Carry files to hosts that ssh can't reach
#[derive(Args, Debug)]
pub(super) struct BundleArgs {
    #[command(subcommand)]
    command: BundleCommand,
}

#[derive(Debug, Subcommand)]
enum BundleCommand {
    Create(create::CreateArgs),
    Inspect(inspect::InspectArgs),
    Apply(apply::ApplyArgs),
}

pub(super) fn run(args: &BundleArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        BundleCommand::Create(args) => create::run(args, session, output),
        BundleCommand::Inspect(args) => inspect::run(args, output),
        BundleCommand::Apply(args) => apply::run(args, session, output),
    }
}
