//! `etcdha member remove`.

use std::time::Duration;

use clap::Args;
use etcdha_clients::etcd::{AvailabilityProbe, AvailabilityReport};
use etcdha_model::{NodeName, counted};
use etcdha_plan::{Context, VotersAfter};
use etcdha_workflow::Cluster;
use etcdha_workflow::member::remove::{
    Host, MemberRemoveRequest, RemoveObservation, name_of, observe, plan,
};

use serde::Serialize;

use super::common::CommonArgs;
use crate::cli::apiserver::parse_wait;
use crate::cli::change::{
    Change, Changed, Scope, backups, fetch_remote_receipts, receipts, reset_baseline,
};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, elapsed};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::undo::receipt_error;
use crate::cli::{cluster_source, etcd};

/// Remove a member from the cluster, whether or not its host is up
///
/// First, apiservers that use the member are pointed at the others, and leadership moves away from
/// it. Then it leaves the cluster, its etcd is stopped, and its manifest and data are set aside on
/// the host. Nothing is deleted. A removal after which the next failure would stop all writes is
/// refused. If the host is down, run `etcdha node clean` once it is back.
///
/// Example:
///   $ etcdha member remove m2 --dry-run
///   $ etcdha member remove 8e9e05c52164694d
///
/// Exit codes: 0 done, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct RemoveArgs {
    /// The member: its node in the cluster file, its own name, or its id as member list shows it
    #[arg(value_name = "MEMBER")]
    pub(super) who: String,
    /// True if `member replace` adds its host again.
    #[arg(skip)]
    pub(super) rejoins: bool,

    #[command(flatten)]
    pub(super) how: RemovalFlags,
    #[command(flatten)]
    pub(super) common: CommonArgs,
}

/// How a member is removed.
#[derive(Args, Clone, Debug)]
pub(super) struct RemovalFlags {
    /// Remove it although the next failure would then stop all writes
    #[arg(long, help_heading = "Behaviour")]
    pub(super) allow_quorum_risk: bool,

    /// Don't repoint the kube-apiservers that use the member
    #[arg(long, help_heading = "Behaviour")]
    keep_apiservers: bool,

    /// How long to wait for the member's etcd to stop, and for each apiserver to be ready
    #[arg(long, value_name = "DURATION", default_value = "3m", value_parser = parse_wait,
        help_heading = "Behaviour")]
    stop_wait: Duration,
}

/// The result of removing a member.
struct RemovalReport {
    cluster: String,
    name: String,
    is_removed: bool,
    /// True if its node should now be removed from the cluster file.
    is_surplus: bool,
    after: VotersAfter,
    /// Why its host was left unchanged.
    host_skipped: Option<String>,
    availability: AvailabilityReport,
    receipt: Option<String>,
}

impl Report for RemovalReport {
    const KIND: &'static str = "MemberRemoveResult";

    fn document(&self) -> impl Serialize {
        v1::MemberRemoveResult {
            cluster: &self.cluster,
            member: &self.name,
            removed: self.is_removed,
            voters: self.after.voters,
            tolerates_failures: self.after.tolerates,
            host_left_as_it_is: self.host_skipped.as_deref(),
            longest_pause_millis: self.availability.longest_gap.as_secs_f64() * 1e3,
            receipt: self.receipt.as_deref(),
        }
    }

    fn page(&self, page: &mut Page) {
        page.line(format!(
            "Cluster {}: {}, tolerates {}.",
            self.cluster,
            counted(self.after.voters, "voting member"),
            counted(self.after.tolerates, "failure"),
        ));
        if !self.is_removed {
            let host = match self.host_skipped {
                Some(_) => "its host is out of reach",
                None => "nothing of it is on its host",
            };
            page.line(format!(
                "Nothing to do: {} is not a member, and {host}.",
                self.name
            ));
            return;
        }
        page.line(format!(
            "Longest pause for writers: {}.",
            elapsed(self.availability.longest_gap)
        ));
        if self.host_skipped.is_some() {
            page.hint(format!(
                "Once {0} is back: etcdha node clean {0}",
                self.name
            ));
        }
        if self.is_surplus {
            page.hint("Next: take it out of the cluster file; then etcdha status");
        }
        if let Some(receipt) = &self.receipt {
            page.hint(format!("Receipt: {receipt}"));
        }
    }
}

pub(super) fn run(args: &RemoveArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load(session, &args.common.cluster)?;
    let (request, observation) = observe_removal(args, spec, output)?;
    if let Some(report) = block_on(apply(args, &request, observation, output))?? {
        output.emit(&report)?;
    }
    Ok(ExitCode::Done)
}

/// Stops etcd and sets aside the files that removed members left on these hosts. Skips hosts that
/// are members or still down.
pub(in crate::cli) fn clean_hosts(
    names: &[NodeName],
    rejoins: bool,
    common: &CommonArgs,
    session: &Session,
    output: &Output,
) -> Result<(), CliError> {
    for name in names {
        let args = RemoveArgs {
            who: name.to_string(),
            rejoins,
            how: RemovalFlags {
                allow_quorum_risk: false,
                keep_apiservers: false,
                stop_wait: Duration::from_secs(180),
            },
            common: common.clone(),
        };
        let spec = cluster_source::load(session, &common.cluster)?;
        let (request, observation) = observe_removal(&args, spec, output)?;
        if observation.observed.listed.is_none() {
            block_on(apply(&args, &request, observation, output))??;
            reset_baseline(&request.spec.hosts, &common.state.dir());
        }
    }
    Ok(())
}

fn observe_removal(
    args: &RemoveArgs,
    spec: Cluster,
    output: &Output,
) -> Result<(MemberRemoveRequest, RemoveObservation), CliError> {
    fetch_remote_receipts(&spec.hosts, &args.common.state.dir()).map_err(receipt_error)?;
    let access = etcd::access(&args.common.etcd, Some(&spec))?;
    let request = MemberRemoveRequest {
        who: args.who.clone(),
        rejoins: args.rejoins,
        keep_apiservers: args.how.keep_apiservers,
        allow_quorum_risk: args.how.allow_quorum_risk,
        wait_seconds: args.how.stop_wait.as_secs(),
        kubeconfig: args.common.kubernetes.kubeconfig.clone(),
        receipts: receipts(&args.common.state.dir()),
        backup_dir: backups(&args.common.state.dir()),
        spec,
    };
    let checking = output.progress("checking the cluster, the host and the apiservers");
    let observation = block_on(observe(&request, &access))?.map_err(etcd::observe_error)?;
    checking.done();
    Ok((request, observation))
}

/// Plans and applies the removal. Returns `None` for a dry run.
async fn apply(
    args: &RemoveArgs,
    request: &MemberRemoveRequest,
    observation: RemoveObservation,
    output: &Output,
) -> Result<Option<RemovalReport>, CliError> {
    let plan = plan(request, &observation.observed).map_err(CliError::refusal)?;
    let (spec, observed) = (&request.spec, &observation.observed);
    let name = name_of(request, observed);
    let quorum = observed.view.quorum_status();
    let after = plan.steps.last().and_then(|step| step.voters);
    let after = after.unwrap_or(VotersAfter {
        voters: quorum.voters,
        tolerates: quorum.fault_tolerance().unwrap_or(0),
    });
    let host_skipped = match &observed.host {
        Host::Unreachable(why) => Some(why.clone()),
        Host::Unknown | Host::Found(_) => None,
    };
    let context = Context {
        access: Some(observation.access.clone()),
        ..spec.context_for(&plan)
    };
    let availability = AvailabilityProbe::start(observation.access);
    let change = Change {
        plan,
        args: args.common.change,
        state: &args.common.state.dir(),
        scope: Scope::cluster(spec),
    };
    let changed = change.run(context, output).await?;
    let availability = availability.finish().await;
    let receipt = match changed {
        Changed::DryRun => return Ok(None),
        Changed::Nothing if args.common.change.dry_run => return Ok(None),
        Changed::Nothing => None,
        Changed::Applied(applied) => Some(applied.receipt_path.display().to_string()),
    };
    Ok(Some(RemovalReport {
        cluster: spec.name.clone(),
        name,
        is_removed: receipt.is_some(),
        is_surplus: observed.node.is_some() && !request.rejoins,
        after,
        host_skipped,
        availability,
        receipt,
    }))
}
