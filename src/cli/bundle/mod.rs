//! `etcdha bundle`: a node's files for a host that can't be reached from here.

mod apply;
mod create;
mod inspect;

use clap::{Args, Subcommand};

use super::error::Outcome;
use super::output::Output;
use super::session::Session;

/// Carry a node's files to a host without ssh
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
