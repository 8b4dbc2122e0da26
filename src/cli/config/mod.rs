//! `etcdha config`: validates and prints the cluster file, and prints its schema.

mod check;
mod schema;
mod show;

use clap::{Args, Subcommand};

use super::error::Outcome;
use super::output::Output;
use super::session::Session;

/// Check, show and describe the cluster file
#[derive(Args, Debug)]
pub(super) struct ConfigArgs {
    #[command(subcommand)]
    command: ConfigCommand,
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    Check(check::CheckArgs),
    Schema(schema::SchemaArgs),
    Show(Box<show::ShowArgs>),
}

pub(super) fn run(args: &ConfigArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        ConfigCommand::Check(args) => check::run(args, session, output),
        ConfigCommand::Schema(args) => schema::run(args, output),
        ConfigCommand::Show(args) => show::run(args, session, output),
    }
}
