//! `etcdha member remove`.

use std::time::Duration;

use clap::Args;
use serde::Serialize;

use crate::cli::apiserver::parse_wait;
use crate::cli::args::GlobalArgs;
use crate::cli::change::{Change, Changed, Scope, backups, learn, look_again, receipts};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, elapsed};
use crate::cli::runtime::block_on;
use crate::cli::undo::receipt_error;
use crate::cli::{cluster_source, etcd};
use crate::cluster::{Pulse, PulseReport};
use crate::model::{ClusterSpec, NodeName, counted};
use crate::ops::member_remove::{Host, Looked, MemberRemoveRequest, name_of, observe, plan};
use crate::ops::node_files::{local_node, operator_node};
use crate::plan::{VotersAfter, World};

use super::common::CommonArgs;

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
    /// True where `member replace` lets its host join again.
    #[arg(skip)]
    pub(super) rejoins: bool,

    #[command(flatten)]
    pub(super) how: HowArgs,
    #[command(flatten)]
    pub(super) common: CommonArgs,
}

/// How a member is removed.
#[derive(Args, Clone, Debug)]
pub(super) struct HowArgs {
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

/// What is true once a member was removed.
struct RemovalReport {
    cluster: String,
    name: String,
    is_removed: bool,
    /// True where its node has no place in the cluster file any more.
    is_surplus: bool,
    after: VotersAfter,
    /// Why its host is as it was.
    left: Option<String>,
    pulse: PulseReport,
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
            host_left_as_it_is: self.left.as_deref(),
            longest_pause_millis: self.pulse.longest_gap.as_secs_f64() * 1e3,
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
            let host = match self.left {
                Some(_) => "its host is out of reach",
                None => "nothing of it is on its host",
            };
            page.line(format!(
                "Nothing to do: {} is no member, and {host}.",
                self.name
            ));
            return;
        }
        page.line(format!(
            "Longest pause for writers: {}.",
            elapsed(self.pulse.longest_gap)
        ));
        if self.left.is_some() {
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

pub(super) fn run(args: &RemoveArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    let spec = cluster_source::load(global, &args.common.cluster)?;
    let (request, looked) = look(args, spec, output)?;
    if let Some(report) = block_on(apply(args, &request, looked, output))?? {
        output.emit(&report)?;
    }
    Ok(ExitCode::Done)
}

/// Stops and sets aside what removed members have left on these hosts. A host that is a member, or still down, is left alone.
pub(in crate::cli) fn clean_hosts(
    names: &[NodeName],
    rejoins: bool,
    common: &CommonArgs,
    global: &GlobalArgs,
    output: &Output,
) -> Result<(), CliError> {
    for name in names {
        let args = RemoveArgs {
            who: name.to_string(),
            rejoins,
            how: HowArgs {
                allow_quorum_risk: false,
                keep_apiservers: false,
                stop_wait: Duration::from_secs(180),
            },
            common: common.clone(),
        };
        let spec = cluster_source::load(global, &common.cluster)?;
        let (request, looked) = look(&args, spec, output)?;
        if looked.observed.listed.is_none() {
            block_on(apply(&args, &request, looked, output))??;
            look_again(&common.state.dir());
        }
    }
    Ok(())
}

fn look(
    args: &RemoveArgs,
    spec: ClusterSpec,
    output: &Output,
) -> Result<(MemberRemoveRequest, Looked), CliError> {
    learn(&args.common.state.dir()).map_err(receipt_error)?;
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
    let looked = block_on(observe(&request, &access))?.map_err(etcd::observe_error)?;
    checking.done();
    Ok((request, looked))
}

/// Returns no report of a dry run.
async fn apply(
    args: &RemoveArgs,
    request: &MemberRemoveRequest,
    looked: Looked,
    output: &Output,
) -> Result<Option<RemovalReport>, CliError> {
    let plan = plan(request, &looked.observed).map_err(CliError::refusal)?;
    let (spec, observed) = (&request.spec, &looked.observed);
    let name = name_of(request, observed);
    let standing = observed.view.standing();
    let after = plan.steps.last().and_then(|step| step.voters);
    let after = after.unwrap_or(VotersAfter {
        voters: standing.voters,
        tolerates: standing.spare().unwrap_or(0),
    });
    let left = match &observed.host {
        Host::Away(why) => Some(why.clone()),
        Host::Unknown | Host::Found(_) => None,
    };
    let world = World {
        nodes: spec
            .members
            .iter()
            .map(local_node)
            .chain([operator_node()])
            .collect(),
        access: Some(looked.access.clone()),
        ..World::default()
    };
    let pulse = Pulse::start(looked.access);
    let change = Change {
        plan,
        args: args.common.change,
        state: &args.common.state.dir(),
        scope: Scope::cluster(spec),
    };
    let changed = change.run(world, output).await?;
    let pulse = pulse.finish().await;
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
        left,
        pulse,
        receipt,
    }))
}
