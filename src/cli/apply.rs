//! `etcdha apply`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use etcdha_model::{ClusterSpec, NodeName};
use etcdha_planner::commands::apply::etcd_only::has_yet_to_make_ca;
use etcdha_planner::commands::apply::upgrade::is_upgrade;
use etcdha_planner::commands::departure::still_held;
use etcdha_planner::examine::control_plane::ControlPlaneStatus;
use etcdha_planner::findings::lines;
use etcdha_planner::request::{AddRequest, Inputs, RemoveRequest};
use etcdha_workflow::Logins;
use etcdha_workflow::apply::{self, ApplyRequest};
use etcdha_workflow::config::file::ClusterFile;
use etcdha_workflow::maintenance::has_begun_turns;
use serde::Serialize;

use super::apiserver::parse_wait;
use super::args::{ChangeArgs, EtcdArgs};
use super::change::{
    Change, Changed, Scope, StateArgs, checking, ensure_unlocked, idle_sentence, is_reviewed,
};
use super::doctor::RepairCall;
use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::maintenance::SnapshotFirst;
use super::member::ExistingArgs;
use super::output::json::v1;
use super::output::{Output, Page, Report, Style, sanitize};
use super::packages::PackagesArgs;
use super::runtime::block_on;
use super::session::Session;
use super::status::{json_control_plane, print_control_plane};
use super::undo::receipt_error;
use super::{cluster_source, etcd};
use crate::cli::member::change_request;

/// Create, grow or change a cluster to match its file
///
/// On bare hosts it creates the cluster with kubeadm. It gives a cluster an endpoint that outlives
/// any master, joins the masters and workers that are missing, and replaces a master that was
/// reinstalled. It drains and resets a node with state: absent; one that is only missing from the
/// file is never removed. It upgrades the cluster to a newer kubernetes.version or etcd.version, and
/// restarts members in turn for other etcd settings. If the command is interrupted, run it again.
///
/// A cluster file without masters stands for an etcd under systemd, without Kubernetes. It is
/// created, grown and changed in the same way.
///
/// The plan and the progress have one line for each phase. --verbose and -o wide show every step.
///
/// Example:
///   $ etcdha discover m1 --member m2=10.0.0.12 --member m3=10.0.0.13
///   $ etcdha apply
///
/// Exit codes: 0 done, 1 failed and undone, 3 refused, 4 partly applied, 5 a problem remains
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct ApplyArgs {
    /// Checks of kubeadm whose errors are only warnings, comma-separated, such as NumCPU
    #[arg(
        long,
        value_name = "CHECKS",
        value_delimiter = ',',
        help_heading = "Behaviour"
    )]
    ignore_preflight_errors: Vec<String>,

    /// How long to wait for a member to start or stop, and for a node to be drained
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_wait,
        help_heading = "Behaviour")]
    wait: Duration,

    /// Allow a cluster with two voting members, although both must be up for any write
    #[arg(long, help_heading = "Behaviour")]
    allow_two: bool,

    /// Remove or restart a member although writes pause, or the next failure would stop them
    #[arg(long, help_heading = "Behaviour")]
    allow_quorum_risk: bool,

    /// Remove this absent node although it has joined after an earlier removal; may be repeated
    #[arg(long, value_name = "NODE", help_heading = "Behaviour")]
    remove_again: Vec<NodeName>,

    /// Let this removed node join again, or encrypt for this removed recipient again; may be repeated
    #[arg(long, value_name = "NODE|AGE1…", help_heading = "Behaviour")]
    bring_back: Vec<String>,

    #[command(flatten)]
    snapshot: SnapshotFirst,
    #[command(flatten)]
    packages: PackagesArgs,
    #[command(flatten)]
    existing: ExistingArgs,
    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
    #[command(flatten)]
    etcd: EtcdArgs,
}

impl ApplyArgs {
    pub(super) fn for_repair(call: &RepairCall<'_>) -> Result<Self, CliError> {
        Ok(Self {
            wait: call.wait(),
            allow_quorum_risk: call.allow_quorum_risk,
            change: call.shared.change,
            state: call.shared.state.clone(),
            etcd: call.shared.etcd.clone(),
            ..call.defaults()?
        })
    }
}

struct ApplyReport {
    /// `None` if there was nothing to do.
    receipt: Option<PathBuf>,
    control_plane: Option<ControlPlaneStatus>,
    /// The sentence that states the result.
    summary: String,
    problems: Vec<String>,
    warnings: Vec<String>,
    postponed: Vec<String>,
    /// The commands with which to try an etcd without Kubernetes.
    first_request: Vec<String>,
}

impl Report for ApplyReport {
    const KIND: &'static str = "ApplyResult";

    fn document(&self) -> impl Serialize {
        v1::ApplyResult {
            result: self.receipt.as_ref().map_or("unchanged", |_| "applied"),
            receipt: self.receipt.as_ref().map(|it| it.display().to_string()),
            control_plane: self.control_plane.as_ref().map(json_control_plane),
            problems: self.problems.clone(),
            warnings: self.warnings.clone(),
            postponed: self.postponed.clone(),
        }
    }

    fn page(&self, page: &mut Page) {
        if self.receipt.is_none() {
            page.line(idle_sentence(&self.postponed));
        }
        if let Some(status) = &self.control_plane {
            print_control_plane(page, status);
            for note in &status.notes {
                page.remark("note:", &note.to_string());
            }
        }
        // The verdict has named the settings of DaemonSets already.
        let is_new = |warning: &&String| {
            let mut shown = self
                .control_plane
                .iter()
                .flat_map(|status| &status.unchecked);
            !shown.any(|line| line.ends_with(*warning))
        };
        let warnings = self.warnings.iter().filter(is_new).chain(&self.postponed);
        for problem in self.problems.iter().chain(warnings) {
            page.remark(&Style::Warn.paint("warning:"), &sanitize(problem));
        }
        page.line(sanitize(&self.summary));
        if let Some(receipt) = &self.receipt {
            page.hint(format!("Receipt: {}", receipt.display()));
        }
        if self.problems.is_empty() && !self.first_request.is_empty() {
            page.line("To try it:");
            for command in &self.first_request {
                page.line(format!("  {}", sanitize(command)));
            }
        }
    }
}

pub(super) fn run(args: &ApplyArgs, session: &Session, output: &Output) -> Outcome {
    let request = request_of_flags(args, session, output)?;
    let was_upgrading = session
        .run
        .interrupted()
        .is_some_and(|it| is_upgrade(&it.plan));
    let (is_continued, no_restart) = (request.is_continued, request.add.existing.no_restart);
    // While another run changes the hosts, their state would lead to misleading refusals.
    let scope = Scope::cluster(&request.spec).and("frontend").and("nodes");
    ensure_unlocked(&session.run, &scope, args.change)?;

    block_on(async {
        let has_result = !args.change.dry_run;
        let observation = has_result.then(|| apply::observe_plan_and_result(&request.spec));
        let planned = checking(
            "checking the cluster and the hosts",
            output,
            apply::plan(request),
        )
        .await;
        let planned = planned.map_err(etcd::observe_error)?;
        let (spec, plan) = (planned.spec.clone(), planned.plan.clone());
        // What was read stays true only if nothing is asked or changed.
        let unchanged = observation.filter(|_| plan.is_empty());
        let change = Change::new(plan.clone(), args.change, session, scope)
            .shown_by_phase()
            .with_targets(Vec::new());
        let access = || etcd::access(&args.etcd, Some(&spec));
        let change = args
            .snapshot
            .precede(change, (&spec, session), access, output)?;
        let changed = change.run_phases(output, async |active, events| {
            planned.apply(active, events).await
        });
        let receipt = match changed.await? {
            Changed::DryRun => return Ok(ExitCode::Done),
            Changed::Nothing => None,
            Changed::Applied(finished) => Some(finished.receipt),
        };
        let mut problems = Vec::new();
        if receipt.is_some() && (was_upgrading || is_upgrade(&plan)) {
            // A rebuild from the earlier backup would bring the old release back.
            if let Err(error) = args.snapshot.save(&spec, &access()?, session, output).await {
                problems.push(format!(
                    "no backup of the upgraded cluster was saved: {}",
                    error.one_line()
                ));
            }
        }
        let observation = unchanged.unwrap_or_else(|| apply::observe_result(&spec));
        super::snapshot::remember_keys(&spec, session);
        let access = access()?;
        let (verdict, mut warnings) = tokio::join!(
            Box::pin(apply::verify(
                &spec,
                &access,
                &session.run,
                receipt.is_some() || is_continued
            )),
            Box::pin(apply::dependents(&spec, access.timeout)),
        );
        drop(observation);
        let mut verdict = verdict.map_err(|error| etcd::cluster_error(&error))?;
        if !no_restart {
            verdict.require_restarts_of(&plan);
        }
        // The plan has said this long ago, and the operator has to act on it afterwards.
        let held = spec.absent.iter().map(|member| still_held(&spec, member));
        warnings.extend(held.filter(|warning| plan.notes.contains(warning)));
        let report = ApplyReport {
            first_request: apply::first_request(&spec),
            receipt,
            warnings,
            postponed: plan.postponed,
            problems: [problems, lines(verdict.problems())].concat(),
            control_plane: verdict.control_plane,
            summary: verdict.summary,
        };
        output.emit(&report)?;
        if report.problems.is_empty() {
            return Ok(ExitCode::Done);
        }
        // The changes are complete, whatever else is wrong.
        session.run.succeeded();
        Ok::<_, CliError>(ExitCode::Problems)
    })?
}

fn request_of_flags(
    args: &ApplyArgs,
    session: &Session,
    output: &Output,
) -> Result<ApplyRequest, CliError> {
    let mut file = cluster_source::read(session)?.ok_or_else(cluster_source::no_file)?;
    let is_named = |name: &NodeName| args.bring_back.contains(&name.to_string());
    let brought_back = file.checked.spec.include_absent(is_named);
    ensure_declared(&args.bring_back, &file.checked.spec)?;
    let inputs = apply::read_inputs(&file.checked.spec)?;
    let packages = args.packages.open(output)?;
    let mut request = request(file, &args.etcd, args.wait, session)?;
    (request.packages, request.brought_back) = (packages, brought_back);
    (request.inputs, request.ignored_checks) = (inputs, args.ignore_preflight_errors.clone());
    request.add.program = args.existing.program.open()?;
    request.add.allow_two = args.allow_two;
    request.add.request = AddRequest {
        allow_two: request.add.allow_two,
        ..args.existing.request()
    };
    request.remove.allow_quorum_risk = args.allow_quorum_risk;
    request.remove_again.clone_from(&args.remove_again);
    request.repaired = session.run.is_by_doctor().then(Vec::new);
    request.is_reviewed = is_reviewed(args.change, output);
    Ok(request)
}

/// The run reads these names from its request. A mistyped one would only get the same refusal again.
fn ensure_declared(names: &[String], spec: &ClusterSpec) -> Result<(), CliError> {
    let recipients = spec
        .backup
        .iter()
        .flat_map(|backup| backup.recipients.clone());
    let nodes = spec.members.iter().map(|member| member.name.to_string());
    let declared = Vec::from_iter(nodes.chain(recipients));
    match names.iter().find(|name| !declared.contains(name)) {
        Some(name) => Err(CliError::usage(format!(
            "--bring-back {name}: the cluster file has no such node or recipient"
        ))
        .expected(format!("one of {}", declared.join(", ")))),
        None => Ok(()),
    }
}

/// Connects to the hosts, and returns a request with the default options.
pub(super) fn request(
    file: ClusterFile,
    etcd: &EtcdArgs,
    wait: Duration,
    session: &Session,
) -> Result<ApplyRequest, CliError> {
    let spec = cluster_source::connect_with(file.checked.spec, session, Logins::All);
    request_for(spec, &file.path, etcd, wait, session)
}

/// Like [`request`], for a cluster that is connected already. `file` is the path of its file.
pub(super) fn request_for(
    spec: etcdha_workflow::Cluster,
    file: &std::path::Path,
    etcd: &EtcdArgs,
    wait: Duration,
    session: &Session,
) -> Result<ApplyRequest, CliError> {
    session.run.fetch_receipts().map_err(receipt_error)?;
    default_request(spec, file, etcd, wait, session)
}

/// Like [`request_for`], but it writes no receipts of other operators to this machine.
pub(super) fn default_request(
    spec: etcdha_workflow::Cluster,
    file: &std::path::Path,
    etcd: &EtcdArgs,
    wait: Duration,
    session: &Session,
) -> Result<ApplyRequest, CliError> {
    let run = &session.run;
    let removal = RemoveRequest {
        rejoins: true,
        ..RemoveRequest::default()
    };
    Ok(ApplyRequest {
        file: std::path::absolute(file)?,
        declaration: None,
        inputs: Inputs::default(),
        packages: None,
        access: etcd::request(etcd, Some(&spec))?,
        ignored_checks: Vec::new(),
        are_absent_named: false,
        remove_again: Vec::new(),
        brought_back: Vec::new(),
        is_reviewed: false,
        is_continued: run.interrupted().is_some(),
        is_ca_pending: run.interrupted().is_some_and(has_yet_to_make_ca),
        interrupted: run
            .interrupted()
            .filter(|it| has_begun_turns(it))
            .cloned()
            .map(Box::new),
        is_restoring: false,
        repaired: None,
        add: change_request(&spec, run.state(), wait, AddRequest::new(Vec::new())),
        remove: change_request(&spec, run.state(), wait, removal),
        spec,
    })
}
