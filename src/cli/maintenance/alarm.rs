//! `etcdha etcd disarm`.

use clap::Args;
use etcdha_workflow::maintenance::alarm::plan_disarm;

use super::flow::MaintenanceArgs;
use crate::cli::change::Results;
use crate::cli::cluster_source;
use crate::cli::error::Outcome;
use crate::cli::output::Output;
use crate::cli::session::Session;

/// Clear all alarms, and verify that the members accept writes
///
/// CORRUPT is cleared only if the members that answer hold the same data. For NOSPACE,
/// `etcd defrag --nospace` also makes room.
///
/// Example:
///   $ etcdha etcd disarm
///
/// Exit codes: 0 done, or nothing to do, 1 failed, 3 refused
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct DisarmArgs {
    #[command(flatten)]
    common: MaintenanceArgs,
}

pub(in crate::cli) fn disarm(args: &DisarmArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load_without_login(&args.common.etcd, session)?;
    let command = args.common.connect_to(spec, &[], session, output)?;
    let results = Results {
        done: "The alarms are cleared, and the members accept writes.",
        unneeded: "no alarm is raised",
    };
    command.run(results, plan_disarm(&command.spec, &command.access))
}
