//! `etcdha topology`: whether etcd is stacked or external.

mod moving;

use clap::{Args, Subcommand};

use super::error::Outcome;
use super::output::Output;
use super::session::Session;

/// Move etcd between the control plane nodes and hosts of its own
#[derive(Args, Debug)]
pub(super) struct TopologyArgs {
    #[command(subcommand)]
    command: TopologyCommand,
}

#[derive(Debug, Subcommand)]
enum TopologyCommand {
    Move(Box<moving::MoveArgs>),
}

pub(super) fn run(args: &TopologyArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        TopologyCommand::Move(args) => moving::run(args, session, output),
    }
}
