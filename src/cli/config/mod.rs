//! `etcdha config`: prints the cluster file and its schema, and tells kubeadm its settings.

mod schema;
mod show;
pub(super) mod upload;

use clap::{Args, Subcommand};

use super::error::Outcome;
use super::output::Output;
use super::session::Session;

/// Show the cluster file, or give its settings to kubeadm
#[derive(Args, Debug)]
pub(super) struct ConfigArgs {
    #[command(subcommand)]
    command: ConfigCommand,
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    Show(show::ShowArgs),
    Schema(schema::SchemaArgs),
    Upload(upload::UpdateArgs),
}

pub(super) fn run(args: &ConfigArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        ConfigCommand::Upload(args) => upload::run(args, session, output),
        ConfigCommand::Schema(args) => schema::run(args, output),
        ConfigCommand::Show(_) => show::run(session, output),
    }
}
