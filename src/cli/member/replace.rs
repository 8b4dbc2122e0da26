//! `etcdha member replace`.

use std::time::Duration;

use clap::Args;
use etcdha_model::NodeName;
use etcdha_workflow::member::replace::replace;

use super::add::etcd_member;
use super::common::{CommonArgs, ExistingArgs};
use super::phases;
use super::remove::RemovalFlags;
use crate::cli::apiserver::parse_wait;
use crate::cli::cluster_source;
use crate::cli::doctor::RepairCall;
use crate::cli::error::CliError;
use crate::cli::error::Outcome;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::Output;
use crate::cli::session::Session;

/// Replace a dead member, or move a healthy one to another host
///
/// A dead member is removed, then its host joins again with an empty data directory, or another
/// host in its place. A healthy member stays until the other host votes, so that the cluster
/// tolerates as many failures as before. A member that has bootstrapped a second cluster on an
/// empty disk is stopped first. Both the removal and the addition are checked before anything is
/// changed. If the command is interrupted, run it again.
///
/// Example:
///   $ etcdha member replace m2
///   $ etcdha member replace m2 --with m4
///
/// Exit codes: 0 done, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct ReplaceArgs {
    /// The member's node in the cluster file
    #[arg(value_name = "NODE")]
    who: NodeName,

    /// Node of the cluster file that takes its place [default: the same one]
    #[arg(long, value_name = "NODE", help_heading = "Behaviour")]
    with: Option<NodeName>,

    /// How long to wait for the new member to start, and for progress while it catches up
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_wait,
        help_heading = "Behaviour")]
    wait: Duration,

    #[command(flatten)]
    how: RemovalFlags,
    #[command(flatten)]
    existing: ExistingArgs,
    #[command(flatten)]
    common: CommonArgs,
}

impl ReplaceArgs {
    pub(super) fn for_repair(
        old: &NodeName,
        new: &NodeName,
        call: &RepairCall<'_>,
    ) -> Result<Self, CliError> {
        Ok(Self {
            who: old.clone(),
            with: (new != old).then(|| new.clone()),
            how: RemovalFlags {
                allow_quorum_risk: call.allow_quorum_risk,
                keep_apiservers: false,
            },
            existing: call.defaults()?,
            wait: call.wait(),
            common: CommonArgs::for_repair(call),
        })
    }
}

pub(super) fn run(args: &ReplaceArgs, session: &Session, output: &Output) -> Outcome {
    let names = Vec::from_iter(args.with.iter().chain([&args.who]).map(NodeName::as_str));
    let spec = cluster_source::load_including(&names, session)?;
    let new = etcd_member(&spec, args.with.as_ref().unwrap_or(&args.who))?;
    let old = cluster_source::known_node(&args.who, &spec)?;
    let remove = args
        .common
        .removal(&spec, &args.how, super::remove::STOP_WAIT);
    let add = args.common.addition(&spec, &args.existing, args.wait)?;
    let plan = async |access: &_| replace((old, new), remove, add, access).await;
    phases::run(&spec, &args.common, session, output, plan).map(|_| ExitCode::Done)
}
