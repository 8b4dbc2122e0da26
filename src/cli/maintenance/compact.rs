//! `etcdha etcd compact`.

use clap::Args;
use etcdha_model::request::Request;
use etcdha_planner::request::Compaction;
use etcdha_workflow::maintenance::compact::plan;

use super::flow::MaintenanceArgs;
use crate::cli::change::Results;
use crate::cli::cluster_source;
use crate::cli::error::Outcome;
use crate::cli::output::Output;
use crate::cli::session::Session;

/// Drop old revisions, so that their space can be used again
///
/// The current value of every key stays. Kubernetes does this by itself every five minutes.
///
/// Examples:
///   $ etcdha etcd compact
///   $ etcdha etcd compact --keep-revisions 0
///
/// Exit codes: 0 done, or nothing to do, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct CompactArgs {
    /// The oldest revision that stays readable
    #[arg(value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    revision: Option<i64>,

    /// How many revisions before the current one stay readable
    #[arg(
        long,
        value_name = "REVISIONS",
        default_value_t = 10_000,
        conflicts_with = "revision",
        help_heading = "Behaviour"
    )]
    keep_revisions: u32,

    #[command(flatten)]
    common: MaintenanceArgs,
}

pub(in crate::cli) fn run(args: &CompactArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load_without_login(&args.common.etcd, session)?;
    let command = args.common.connect_to(spec, &[], session, output)?;
    let kept = Compaction::Keep(args.keep_revisions);
    let compaction = args.revision.map_or(kept, Compaction::To);
    let planning = plan(&command.spec, &command.access, compaction);
    command.run(
        Results {
            done: &format!(
                "The old revisions are dropped. To shrink the files: {}",
                Request::DEFRAGMENT
            ),
            unneeded: "there is no older history",
        },
        planning,
    )
}
