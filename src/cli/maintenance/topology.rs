//! `etcdha etcd move`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use etcdha_clients::etcd::{AvailabilityProbe, AvailabilityReport};
use etcdha_engine::{Applied, Context};
use etcdha_inventory::repointing::Repointing;
use etcdha_model::etcd::Quorum;
use etcdha_model::request::Query;
use etcdha_model::{ClusterSpec, NodeName, Topology};
use etcdha_planner::commands::topology::{plan, still_voting};
use etcdha_planner::request::{AddRequest, RepointRequest, ServerSelection};
use etcdha_steps::Plan;
use etcdha_workflow::Cluster;
use etcdha_workflow::apiserver::nodes::control_plane;
use etcdha_workflow::member::add::AddObservation;
use etcdha_workflow::member::repoint::observe_move;
use etcdha_workflow::request::{ApiserverRequest, MemberAddRequest};
use serde::Serialize;

use crate::cli::apiserver::{EtcdFileArgs, Row, parse_wait, rows};
use crate::cli::args::{ChangeArgs, EtcdArgs};
use crate::cli::change::{Change, Changed, Scope, StateArgs, checking};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::member::{ExistingArgs, change_request};
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, elapsed};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::undo::receipt_error;
use crate::cli::{cluster_source, etcd};

/// How long an apiserver may take to restart and be ready before its old manifest is put back.
const APISERVER_WAIT: Duration = Duration::from_secs(180);

/// Move etcd between the masters and hosts of its own
///
/// Set topology: at the top of the cluster file to the target, stacked or external. Give each old
/// member a topology: of its own. The plan adds the new members, checks that all hold the same
/// data, and repoints the apiservers one at a time. The old members keep voting until you remove
/// them.
///
/// Example:
///   $ etcdha etcd move --dry-run
///   $ etcdha etcd move
///
/// Exit codes: 0 done, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct MoveArgs {
    /// Promote a learner only if it is at most this many raft entries behind
    #[arg(
        long,
        value_name = "ENTRIES",
        default_value_t = 1000,
        help_heading = "Behaviour"
    )]
    max_lag: u64,

    /// How long to wait for a member to start, and for progress while it catches up
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_wait,
        help_heading = "Behaviour")]
    wait: Duration,

    /// Kubeconfig of an administrator [default: the nodes' /etc/kubernetes/admin.conf]
    #[arg(long, value_name = "FILE", help_heading = "Target")]
    kubeconfig: Option<PathBuf>,

    #[command(flatten)]
    existing: ExistingArgs,
    #[command(flatten)]
    files: EtcdFileArgs,
    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
    #[command(flatten)]
    etcd: EtcdArgs,
}

/// The result of a topology move.
struct MoveReport {
    name: String,
    topology: &'static str,
    quorum: Quorum,
    availability: AvailabilityReport,
    rows: Vec<Row>,
    still_voting: Vec<String>,
    receipt: Option<String>,
}

impl Report for MoveReport {
    const KIND: &'static str = "TopologyMoveResult";

    fn document(&self) -> impl Serialize {
        v1::TopologyMoveResult {
            cluster: &self.name,
            topology: self.topology,
            voters: self.quorum.voters,
            tolerates_failures: self.quorum.tolerates(),
            longest_pause_millis: self.availability.longest_gap.as_secs_f64() * 1e3,
            apiservers: self.rows.iter().map(Row::document).collect(),
            still_voting: &self.still_voting,
            receipt: self.receipt.as_deref(),
        }
    }

    fn page(&self, page: &mut Page) {
        Row::table(&self.rows, page);
        page.line(format!(
            "Cluster {}: {} voting members, tolerates {}.",
            self.name,
            self.quorum.voters,
            self.quorum.tolerates()
        ));
        match &self.receipt {
            None => {
                page.line("Nothing to do: the new members vote, and every apiserver uses them.");
            }
            Some(_) => page.line(format!(
                "Longest pause for writers: {}.",
                elapsed(self.availability.longest_gap)
            )),
        }
        if self.still_voting.is_empty() {
            page.hint(format!("Next: check it with {}", Query::Status));
        } else {
            page.hint(format!(
                "Next: remove {}, one after the other",
                self.still_voting.join(", ")
            ));
        }
        if let Some(receipt) = &self.receipt {
            page.hint(format!("Receipt: {receipt}"));
        }
    }
}

pub(in crate::cli) fn run(args: &MoveArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load(session)?;
    if spec.leaving_members().next().is_none() {
        return Err(nothing_moves(&spec));
    }
    let access = etcd::access(&args.etcd, Some(&spec))?;
    let request = request(args, &spec, session)?;
    block_on(async {
        let observing = observe_move(&request.add, &request.repoint, &access);
        let observation = checking(
            "checking the cluster, the hosts and the apiservers",
            output,
            observing,
        )
        .await;
        let (observation, apiservers) = observation.map_err(etcd::observe_error)?;
        let plan = plan(
            &request.add.planning(),
            &request.repoint.planning(),
            &observation.inventory,
            &observation.joining,
            &apiservers,
        );
        apply(
            args,
            &request,
            observation,
            &apiservers,
            plan.map_err(CliError::refusal)?,
            session,
            output,
        )
        .await
    })?
}

fn nothing_moves(spec: &ClusterSpec) -> CliError {
    let (topology, other) = match spec.topology {
        Topology::Stacked => ("stacked", "external"),
        Topology::External => ("external", "stacked"),
    };
    let what =
        format!("the cluster is {topology}, and so is every etcd member of the cluster file");
    CliError::usage(what)
        .expected("members that are still in the old topology, and the target topology")
        .fix(format!(
            "set topology: {other} for the cluster, add the new members, and give each present one \
             topology: {topology}"
        ))
}

fn request(
    args: &MoveArgs,
    spec: &Cluster,
    session: &Session,
) -> Result<TopologyMoveRequest, CliError> {
    let staying: Vec<NodeName> = spec
        .staying_members()
        .map(|member| member.name.clone())
        .collect();
    let names: Vec<NodeName> = control_plane(spec)
        .map(|member| member.name.clone())
        .collect();
    if names.is_empty() {
        return Err(
            CliError::usage("no node of the cluster file has the role control-plane")
                .fix("declare one: roles: [control-plane]"),
        );
    }
    let state = args.state.dir();
    session.run.fetch_receipts().map_err(receipt_error)?;
    let kubeconfig = args.kubeconfig.as_ref();
    let repoint = RepointRequest {
        names,
        files: args.files.options(),
        joining: staying.clone(),
        ..RepointRequest::new(ServerSelection::of(spec.topology))
    };
    let add = AddRequest {
        names: staying,
        max_lag: args.max_lag,
        ..args.existing.request()
    };
    Ok(TopologyMoveRequest {
        repoint: ApiserverRequest {
            kubeconfig: kubeconfig.map(std::path::absolute).transpose()?,
            ..change_request(spec, &state, APISERVER_WAIT, repoint)
        },
        add: MemberAddRequest {
            kubeconfig: args.kubeconfig.clone(),
            ..change_request(spec, &state, args.wait, add)
        },
    })
}

/// The members that stay, and the apiservers that are to use them.
struct TopologyMoveRequest {
    add: MemberAddRequest,
    repoint: ApiserverRequest,
}

async fn apply(
    args: &MoveArgs,
    request: &TopologyMoveRequest,
    observation: AddObservation,
    apiservers: &Repointing,
    plan: Plan,
    session: &Session,
    output: &Output,
) -> Outcome {
    let spec = &request.add.spec;
    let view = &observation.view;
    let before = view.quorum();
    let voters = plan.steps.iter().rev().find_map(|step| step.voters);
    let quorum = voters.map_or(before, |after| Quorum {
        voters: after.voters,
    });
    let still_voting = still_voting(spec, view);
    let context = Context {
        access: Some(observation.access.clone()),
        authority: observation.authority,
        ..spec.context_for(&plan)
    };
    let availability = AvailabilityProbe::start(observation.access);
    let change = Change::new(plan.clone(), args.change, session, Scope::cluster(spec));
    let changed = change.run(context, output).await?;
    let availability = availability.finish().await;
    let applied: Option<Applied> = match changed {
        Changed::DryRun => return Ok(ExitCode::Done),
        Changed::Nothing => None,
        Changed::Applied(applied) => Some(applied),
    };
    output.emit(&MoveReport {
        name: spec.name.clone(),
        topology: spec.topology.as_str(),
        quorum,
        availability,
        rows: rows(apiservers, &plan, applied.as_ref()),
        still_voting,
        receipt: applied.map(|applied| applied.receipt_path.display().to_string()),
    })?;
    Ok(ExitCode::Done)
}
