//! `etcdha defrag`.

use clap::Args;
use etcdha_model::NodeName;
use etcdha_planner::Request;

use super::flow::RollingArgs;
use crate::cli::cluster_source::{ThisHost, file_or_this_host};
use crate::cli::error::Outcome;
use crate::cli::output::Output;
use crate::cli::session::Session;

/// Shrink the members' database files, or get a full cluster to write again
///
/// Defragments each member whose file is at least a quarter and 16 MiB free, one at a time and the
/// leader last. A member serves nothing meanwhile, so its apiserver is drained in the front ends.
///
/// Examples:
///   $ etcdha defrag
///   $ etcdha defrag --nospace
///
/// Exit codes: 0 done, or nothing to do, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct DefragArgs {
    /// Members, by their names in the cluster file [default: all]
    #[arg(value_name = "MEMBER")]
    names: Vec<NodeName>,

    /// Also defragment members that have little to gain
    #[arg(long, help_heading = "Behaviour")]
    always: bool,

    /// If NOSPACE is raised: drop all history, defragment every member, and disarm the alarm
    #[arg(long, conflicts_with_all = ["names", "always"], help_heading = "Behaviour")]
    nospace: bool,

    #[command(flatten)]
    rolling: RollingArgs,
}

pub(in crate::cli) fn run(args: &DefragArgs, session: &Session, output: &Output) -> Outcome {
    let spec = file_or_this_host(session, ThisHost::OnlyMember)?;
    let command = args
        .rolling
        .common
        .connect_to(spec, &args.names, session, output)?;
    if args.nospace {
        return command.roll(&args.rolling, "NOSPACE is not raised", &Request::EndNospace);
    }
    let request = Request::Defragment {
        names: args.names.clone(),
        always: args.always,
    };
    command.roll(&args.rolling, "there is little to gain", &request)
}
