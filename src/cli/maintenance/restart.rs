//! `etcdha member restart`.

use clap::Args;
use etcdha_model::NodeName;
use etcdha_planner::Request;

use super::flow::RollingArgs;
use crate::cli::change::Results;
use crate::cli::error::Outcome;
use crate::cli::output::Output;
use crate::cli::session::Session;

/// Restart members one at a time, the leader last
///
/// An apiserver that uses only its own node's member is drained in the front ends, and restarts
/// with it. The next member follows when this one commits writes and all hold the same data. After
/// an interruption, the same command restarts only those that are left.
///
/// Examples:
///   $ etcdha member restart
///   $ etcdha member restart --settings
///
/// Exit codes: 0 done, or nothing to do, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct RestartArgs {
    /// Members, by their names in the cluster file [default: all]
    #[arg(value_name = "NODE")]
    names: Vec<NodeName>,

    /// Give them etcd.extraArgs and the quota of the cluster file, and restart only those that run
    /// with other settings than they should
    #[arg(long, help_heading = "Behaviour")]
    settings: bool,

    #[command(flatten)]
    rolling: RollingArgs,
}

pub(in crate::cli) fn run(args: &RestartArgs, session: &Session, output: &Output) -> Outcome {
    let command = args.rolling.common.connect(&args.names, session, output)?;
    let names = args.names.clone();
    let request = if args.settings {
        Request::ApplySettings { names }
    } else {
        Request::Restart { names }
    };
    command.roll(
        &args.rolling,
        Results {
            done: "The members have restarted, and hold the same data.",
            unneeded: "the members run with their settings",
        },
        &request,
    )
}
