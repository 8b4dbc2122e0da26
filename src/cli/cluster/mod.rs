//! `etcdha cluster`: operations on the cluster as a whole.

mod recover;

use clap::{Args, Subcommand};
pub(super) use recover::recover_all;

use super::error::Outcome;
use super::member::{self, GrowArgs, ShrinkArgs};
use super::output::Output;
use super::session::Session;

/// Grow or shrink a cluster, or bring back one that has lost most of its members
#[derive(Args, Debug)]
pub(super) struct ClusterCommandArgs {
    #[command(subcommand)]
    command: ClusterCommand,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    Grow(Box<GrowArgs>),
    Recover(Box<recover::RecoverArgs>),
    Shrink(Box<ShrinkArgs>),
}

pub(super) fn run(args: &ClusterCommandArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        ClusterCommand::Grow(args) => member::grow(args, session, output),
        ClusterCommand::Recover(args) => recover::run(args, session, output),
        ClusterCommand::Shrink(args) => member::shrink(args, session, output),
    }
}
