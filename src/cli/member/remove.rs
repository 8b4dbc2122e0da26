//! `etcdha member remove`.

use std::time::Duration;

use clap::Args;
use etcdha_clients::etcd::AvailabilityReport;
use etcdha_model::request::RemoveRequest;
use etcdha_model::request::Request;
use etcdha_model::{NodeName, counted};
use etcdha_planner::commands::remove::{COMMAND, RemoveSummary};
use etcdha_workflow::Cluster;
use etcdha_workflow::member::phases::{MemberChange, Phase};
use etcdha_workflow::node::check::NodeCheckError;
use etcdha_workflow::node::clean::Prepared;
use serde::Serialize;

use super::common::CommonArgs;
use super::phases;
use crate::cli::apiserver::parse_wait;
use crate::cli::cluster_source;
use crate::cli::doctor::RepairCall;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, elapsed};
use crate::cli::session::Session;

/// Remove a member from the cluster, whether or not its host is up
///
/// First, apiservers that use the member are pointed at the others, and leadership moves away from
/// it. Then it leaves the cluster, its etcd is stopped, and its manifest and data are set aside on
/// the host. A host that runs only etcd also loses its backup jobs, the store's credentials and its
/// keys, unless it has the last copy of one. Its entry in the cluster file gets state: absent. A
/// removal after which the next failure would stop all writes is refused. If the host is down, run
/// `etcdha node clean` once it is back.
///
/// Example:
///   $ etcdha member remove m2 --dry-run
///   $ etcdha member remove 8e9e05c52164694d
///
/// Exit codes: 0 done, 1 failed and undone, 3 refused, 4 partly applied, 5 a problem remains
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct RemoveArgs {
    /// The member: its node in the cluster file, its own name, or its id as member list shows it
    #[arg(value_name = "NODE")]
    pub(super) who: String,

    /// How long to wait for the member's etcd to stop, and for each apiserver to be ready
    #[arg(long, value_name = "DURATION", default_value = "3m", value_parser = parse_wait, help_heading = "Behaviour")]
    pub(super) wait: Duration,

    #[command(flatten)]
    pub(super) how: RemovalFlags,
    #[command(flatten)]
    pub(super) common: CommonArgs,
}

impl RemoveArgs {
    pub(super) fn for_repair(request: &RemoveRequest, call: &RepairCall<'_>) -> Self {
        Self {
            who: request.who.clone(),
            how: RemovalFlags {
                allow_quorum_risk: call.allow_quorum_risk,
                keep_apiservers: request.keep_apiservers,
            },
            wait: call.wait(),
            common: CommonArgs::for_repair(call),
        }
    }
}

/// How long other commands wait for a removed member's etcd to stop.
pub(super) const STOP_WAIT: Duration = Duration::from_secs(180);

/// How a member is removed.
#[derive(Args, Clone, Debug)]
pub(in crate::cli) struct RemovalFlags {
    /// Remove it although the next failure would then stop all writes
    #[arg(long, help_heading = "Behaviour")]
    pub(super) allow_quorum_risk: bool,

    /// Don't repoint the kube-apiservers that use the member
    #[arg(long, help_heading = "Behaviour")]
    pub(super) keep_apiservers: bool,
}

/// The result of removing a member.
pub(super) struct RemovalReport<'a> {
    pub(super) cluster: &'a str,
    pub(super) summary: &'a RemoveSummary,
    pub(super) availability: AvailabilityReport,
    /// `None` if there was nothing to do.
    pub(super) receipt: Option<String>,
}

impl Report for RemovalReport<'_> {
    const KIND: &'static str = "MemberRemoveResult";

    fn document(&self) -> impl Serialize {
        v1::MemberRemoveResult {
            cluster: self.cluster,
            member: &self.summary.name,
            removed: self.receipt.is_some(),
            voters: self.summary.after.voters,
            tolerates_failures: self.summary.after.tolerates,
            host_left_as_it_is: self.summary.host_skipped.as_deref(),
            longest_pause_millis: self.availability.longest_gap.as_secs_f64() * 1e3,
            receipt: self.receipt.as_deref(),
        }
    }

    fn page(&self, page: &mut Page) {
        page.line(format!(
            "Cluster {}: {}, tolerates {}.",
            self.cluster,
            counted(self.summary.after.voters, "voting member"),
            counted(self.summary.after.tolerates, "failure"),
        ));
        if self.receipt.is_none() {
            let host = match self.summary.host_skipped {
                Some(_) => "its host is unreachable",
                None => "nothing of it is on its host",
            };
            page.line(format!(
                "Nothing to do: {} is not a member, and {host}.",
                self.summary.name
            ));
        } else {
            page.line(format!(
                "Longest pause for writers: {}.",
                elapsed(self.availability.longest_gap)
            ));
        }
        if let Some(hint) = clean_later(self.summary) {
            page.hint(hint);
        }
        if let Some(receipt) = &self.receipt {
            page.hint(format!("Receipt: {receipt}"));
        }
    }
}

/// The advice for a host that could not be reached, and may still have its member's files.
pub(super) fn clean_later(summary: &RemoveSummary) -> Option<String> {
    let (name, is_skipped) = (&summary.name, summary.host_skipped.is_some());
    let advice = is_skipped.then(|| format!("Once {name} is back: {}", Request::clean(name)));
    summary.still_held.clone().or(advice)
}

pub(super) fn run(args: &RemoveArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load_including(&[&args.who], session)?;
    let mut removal = args.common.removal(&spec, &args.how, args.wait);
    // A repair removes a member only to add it again, so its host keeps its keys and jobs.
    removal.rejoins = session.run.is_by_doctor();
    // The receipt of an earlier release may have several members to remove.
    let resumed = session
        .run
        .resumed_targets()
        .filter(|it| it.contains(&args.who));
    let targets = resumed.map_or_else(|| vec![args.who.clone()], <[String]>::to_vec);
    let phases = Vec::from_iter(
        targets
            .iter()
            .map(|who| Phase::Remove(removal.for_member(who))),
    );
    let plan = async |access: &_| MemberChange::plan(COMMAND, phases, targets, access).await;
    phases::run(&spec, &args.common, session, output, plan).map(|_| ExitCode::Done)
}

/// Stops etcd and sets aside the files that removed members left on these hosts. Skips hosts that
/// are members or still down. Then reverts `prepared`, and returns what [`phases::run`] does.
pub(in crate::cli) fn clean_hosts(
    spec: &Cluster,
    names: &[NodeName],
    prepared: Prepared,
    common: &CommonArgs,
    session: &Session,
    output: &Output,
) -> Result<Vec<NodeCheckError>, CliError> {
    let how = RemovalFlags {
        allow_quorum_risk: false,
        keep_apiservers: false,
    };
    let request = common.removal(spec, &how, STOP_WAIT);
    let members = names
        .iter()
        .map(|name| Phase::Clean(request.for_member(name)));
    let hosts = (!prepared.is_empty()).then(|| Phase::Unprepare(Box::new(spec.clone()), prepared));
    let phases = members.chain(hosts).collect();
    let targets = names.iter().map(ToString::to_string).collect();
    let plan = async |access: &_| MemberChange::plan(COMMAND, phases, targets, access).await;
    phases::run(spec, common, session, output, plan)
}
