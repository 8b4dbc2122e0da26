//! `etcdha config`: prints the cluster file and its schema, and tells kubeadm its settings.

mod schema;
mod show;
pub(super) mod upload;

use clap::{Args, Subcommand};

use super::error::Outcome;
use super::lint::cluster_file;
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
    Show(Box<show::ShowArgs>),
    Schema(schema::SchemaArgs),
    Upload(upload::UpdateArgs),
    /// Now: etcdha lint
    #[command(hide = true)]
    Check(cluster_file::CheckArgs),
}

pub(super) fn run(args: &ConfigArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        ConfigCommand::Check(args) => cluster_file::run(args, session, output),
        ConfigCommand::Upload(args) => upload::run(args, session, output),
        ConfigCommand::Schema(args) => schema::run(args, output),
        ConfigCommand::Show(args) => show::run(args, session, output),
    }
}
