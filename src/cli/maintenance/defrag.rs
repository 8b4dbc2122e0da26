//! `etcdha etcd defrag`.

use clap::Args;
use etcdha_clients::etcd::observe_settled;
use etcdha_model::{ClusterSpec, NodeName};
use etcdha_planner::Request;
use etcdha_workflow::discover::cluster_of_members;

use super::flow::{Results, RollingArgs};
use crate::cli::args::EtcdArgs;
use crate::cli::cluster_source::{self, ThisHost, file_or_this_host, no_file};
use crate::cli::error::Outcome;
use crate::cli::etcd;
use crate::cli::output::Output;
use crate::cli::runtime::block_on;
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
    #[arg(
        long = "force",
        alias = "always",
        env = "ETCDHA_ALWAYS",
        help_heading = "Behaviour"
    )]
    always: bool,

    /// If NOSPACE is raised: drop all history, defragment every member, and disarm the alarm
    #[arg(long, conflicts_with_all = ["names", "always"], help_heading = "Behaviour")]
    nospace: bool,

    #[command(flatten)]
    rolling: RollingArgs,
}

/// Defragmenting needs no login, so endpoints can take the place of a cluster file.
fn cluster(args: &EtcdArgs, session: &Session, output: &Output) -> Outcome<ClusterSpec> {
    if args.endpoints.is_empty() || cluster_source::read(session)?.is_some() {
        return file_or_this_host(session, ThisHost::OnlyMember);
    }
    let access = etcd::access(args, None)?;
    let view =
        block_on(observe_settled(&access))?.map_err(|error| etcd::observe_error(error.into()))?;
    let spec = cluster_of_members(&view).ok_or_else(|| {
        no_file().detail("a member has not started, or its address can't be resolved here")
    })?;
    output.note("There is no cluster file, so no apiserver is drained while its member pauses.");
    Ok(spec)
}

pub(in crate::cli) fn run(args: &DefragArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster(&args.rolling.common.etcd, session, output)?;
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
