//! `etcdha member restart`.

use clap::Args;
use etcdha_model::NodeName;
use etcdha_planner::Request;
use etcdha_workflow::maintenance::settings;

use super::flow::RollingArgs;
use crate::cli::change::Results;
use crate::cli::doctor::RepairCall;
use crate::cli::error::Outcome;
use crate::cli::output::Output;
use crate::cli::secrets;
use crate::cli::session::Session;

/// Restart members one at a time, the leader last
///
/// An apiserver that uses only its own node's member is drained in the front ends, and uses
/// another member meanwhile. The next member follows when this one commits writes and all hold the
/// same data. After an interruption, the same command restarts only those that are left.
///
/// If an etcd without Kubernetes has etcdha's units, --settings for all members first adds what a new
/// one gets to etcd.extraArgs: compaction, and a name that only the certificates of peers have.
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

impl RestartArgs {
    pub(in crate::cli) fn for_repair(names: &[NodeName], call: &RepairCall<'_>) -> Self {
        Self {
            names: names.to_vec(),
            settings: false,
            rolling: RollingArgs::for_repair(call),
        }
    }
}

pub(in crate::cli) fn run(args: &RestartArgs, session: &Session, output: &Output) -> Outcome {
    let command = args.rolling.common.connect(&args.names, session, output)?;
    let results = Results {
        done: "The members have restarted, and hold the same data.",
        unneeded: "the members run with their settings",
    };
    let names = args.names.clone();
    if !args.settings {
        return command.roll(&args.rolling, results, &Request::Restart { names });
    }
    let rolling = args.rolling.request(&command.spec, session);
    let passphrase = secrets::ca_passphrase();
    let planning = settings::plan(&names, &rolling, &command.file, passphrase, &command.access);
    command.run(results, Box::pin(planning))
}
