//! `etcdha cluster`: operations on the cluster as a whole.

mod recover;

use clap::{Args, Subcommand};

use super::args::GlobalArgs;
use super::change::with_applied_plans;
use super::error::Outcome;
use super::member::{self, GrowArgs, ShrinkArgs};
use super::output::Output;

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

pub(super) fn run(args: &ClusterCommandArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    match &args.command {
        ClusterCommand::Grow(args) => member::grow(args, global, output),
        ClusterCommand::Recover(args) => recover::run(args, global, output),
        ClusterCommand::Shrink(args) => with_applied_plans(member::shrink(args, global, output)),
    }
}
