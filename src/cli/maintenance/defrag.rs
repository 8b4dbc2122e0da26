//! `etcdha etcd defrag`.

use clap::Args;
use etcdha_model::NodeName;
use etcdha_planner::Request;

use super::flow::RollingArgs;
use crate::cli::change::Results;
use crate::cli::cluster_source;
use crate::cli::doctor::RepairCall;
use crate::cli::error::Outcome;
use crate::cli::output::Output;
use crate::cli::session::Session;

/// Shrink the members' database files, or get a full cluster to write again
///
/// Defragments each member whose file is at least a quarter and 16 MiB free, one at a time and the
/// leader last. A member serves nothing meanwhile, so its apiserver is drained in the front ends.
///
/// Examples:
///   $ etcdha etcd defrag
///   $ etcdha etcd defrag --nospace
///
/// Exit codes: 0 done, or nothing to do, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct DefragArgs {
    /// Members, by their names in the cluster file [default: all]
    #[arg(value_name = "NODE")]
    names: Vec<NodeName>,

    /// Also defragment members that have little to gain
    #[arg(long = "force", help_heading = "Behaviour")]
    always: bool,

    /// If NOSPACE is raised: drop all history, defragment every member, and disarm the alarm
    #[arg(long, conflicts_with_all = ["names", "always"], help_heading = "Behaviour")]
    nospace: bool,

    #[command(flatten)]
    rolling: RollingArgs,
}

impl DefragArgs {
    pub(super) fn for_repair(request: &Request, call: &RepairCall<'_>) -> Self {
        let (names, always) = match request {
            Request::Defragment { names, always } => (names.clone(), *always),
            _ => (Vec::new(), false),
        };
        Self {
            names,
            always,
            nospace: *request == Request::EndNospace,
            rolling: RollingArgs::for_repair(call),
        }
    }
}

pub(in crate::cli) fn run(args: &DefragArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load_without_login(&args.rolling.common.etcd, session)?;
    let command = args
        .rolling
        .common
        .connect_to(spec, &args.names, session, output)?;
    if args.nospace {
        return command.roll(
            &args.rolling,
            Results {
                done: "NOSPACE has ended, and the members accept writes again.",
                unneeded: "NOSPACE is not raised",
            },
            &Request::EndNospace,
        );
    }
    let request = Request::Defragment {
        names: args.names.clone(),
        always: args.always,
    };
    command.roll(
        &args.rolling,
        Results {
            done: "The members' databases are defragmented.",
            unneeded: "there is little to gain",
        },
        &request,
    )
}
