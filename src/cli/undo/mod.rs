//! `etcdha undo`.

mod report;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use etcdha_engine::{Context, Journal, ReceiptError, RolledBack, load_trusted_receipt, roll_back};
use etcdha_host::machine;
use etcdha_model::RefusalId;
use etcdha_model::request::{Query, WorkflowRequest};
use etcdha_steps::{Action, ClusterRecord, Receipt, Target};
use etcdha_workflow::Cluster;
use etcdha_workflow::hosts::files::operator_node;
use etcdha_workflow::receipts::owner::{Owner, is_for_other_cluster, owner};
use etcdha_workflow::receipts::rollback::{
    Rollback, affected_nodes, expired, plan_rollback, vote_here, votes,
};
use etcdha_workflow::receipts::store::{self, FoundReceipt, Listing, read_all};
use etcdha_workflow::receipts::undo_checks::{
    check_old_addresses, unreachable_hosts, writes_to_restored_data,
};
use etcdha_workflow::run::{Run, RunError};
use jiff::Timestamp;
use report::UndoPlan;

use super::args::{ChangeArgs, EtcdArgs};
use super::change::{self, ChangeResult, InterruptGuard, Scope, StateArgs, StepEvents};
use super::cluster_args::RecordedCluster;
use super::cluster_source;
use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::output::{Consent, Output};
use super::runtime::block_on;
use super::session::Session;

/// Undo the latest change, as far as possible
///
/// Example:
///   $ etcdha undo --dry-run
///   $ etcdha undo
///
/// Undoes its steps in reverse order, up to the first one that can't be undone. Earlier steps stay
/// in effect. A voting member keeps its certificates, manifest and data; remove it with `etcdha
/// member remove` first. Replaced files get their old mode and owner back.
///
/// Exit codes: 0 all was undone, 3 refused, 4 some steps remain or a member stays down
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct UndoArgs {
    /// Receipt of the change [default: this cluster's latest that is still in effect]
    #[arg(value_name = "RECEIPT")]
    receipt: Option<PathBuf>,

    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
    #[command(flatten)]
    etcd: EtcdArgs,
}

/// A receipt and its cluster.
struct Subject {
    found: FoundReceipt,
    spec: Option<Cluster>,
}

pub(super) fn run(args: &UndoArgs, session: &Session, output: &Output) -> Outcome {
    let run = &session.run;
    let refused = |error| change::run_error(error, run);
    let Some(target) = find(args, session, output)? else {
        return change::nothing_to_do("no plan is in effect", output);
    };
    let found = &target.found;
    let scope = Scope::of_receipt(&found.receipt, target.spec.as_deref());
    if !args.change.dry_run {
        // Fail before the prompt if another run holds the lock.
        drop(run.lock(&scope, "undo").map_err(refused)?);
    }
    let rollback = observe(args, &target, &found.receipt)?;
    if rollback.steps.is_empty() {
        return Err(nothing_undoable(found, rollback));
    }
    let mut warnings: Vec<_> = rollback.unreachable.values().cloned().collect();
    if let Some(spec) = &target.spec {
        warnings.extend(writes_to_restored_data(spec, &found.receipt, &rollback)?);
    }
    let plan = UndoPlan {
        found,
        rollback,
        warnings,
    };
    output.found_work(args.change);
    if output.propose(&plan, args.change, "Undo this?")? == Consent::DryRun {
        return Ok(ExitCode::Done);
    }
    let _lock = run.lock_unchanged(&scope, "undo").map_err(refused)?;
    let receipt = load(&found.path)?;
    let is_same =
        |now: Rollback| (&now.steps, now.end) == (&plan.rollback.steps, plan.rollback.end);
    if receipt != found.receipt || !is_same(observe(args, &target, &receipt)?) {
        return Err(refused(RunError::Stale(found.path.clone())));
    }
    let result = run_rollback(args, &target, &plan.rollback, output)?;
    run.record_undo(&found.receipt);
    output.note(match result.undone.len() {
        1 => "1 step was undone.".to_owned(),
        count => format!("{count} steps were undone."),
    });
    if let Some(error) = &result.receipt_error {
        output.warn(format!(
            "the receipt does not say so, since it can't be written: {error}"
        ));
    }
    let is_others = |number: &usize| {
        found.receipt.plan.steps[number - 1].host() == Some(Target::Operator)
            && plan.rollback.unreachable.contains_key(&Target::Operator)
    };
    if !result.remaining.is_empty() && result.remaining.iter().all(is_others) {
        return Err(
            CliError::partial("everything on the hosts was undone", &found.path)
                .fix(&plan.rollback.unreachable[&Target::Operator]),
        );
    }
    if !result.remaining.is_empty() {
        return Err(partial_error(found, &result, plan.rollback.why));
    }
    if result.not_serving.iter().any(|member| member.served_before) {
        let error = CliError::partial("all steps were undone, but a member is down", &found.path);
        let down = result.not_serving.iter().map(ToString::to_string);
        return Err(down.fold(error, CliError::detail).fix(format!(
            "read the log of its etcd; {} shows when it is back",
            Query::Status
        )));
    }
    for member in &result.not_serving {
        output.warn(member.to_string());
    }
    output.emit(&ChangeResult::Undone(&found.path))?;
    Ok(ExitCode::Done)
}

fn nothing_undoable(found: &FoundReceipt, rollback: Rollback) -> CliError {
    CliError::refused(RefusalId::NoWayBack, "none of its steps can be undone")
        .detail(
            rollback
                .why
                .or_else(|| rollback.unreachable.into_values().next())
                .unwrap_or_default(),
        )
        .detail(format!("receipt: {}", found.path.display()))
        .fix(if found.receipt.can_resume() {
            format!(
                "finish it: {}; or leave things as they are: {}",
                WorkflowRequest::Resume,
                WorkflowRequest::Abandon
            )
        } else {
            "the receipt says what was done; undo it by hand".to_owned()
        })
}

fn partial_error(found: &FoundReceipt, result: &RolledBack, why: Option<String>) -> CliError {
    let remaining = found.receipt.plan.numbered(&result.remaining);
    let error = CliError::partial("some steps are still in effect", &found.path)
        .detail(change::still_in_effect(&remaining));
    let down = result.not_serving.iter().map(ToString::to_string);
    let error = down.fold(error, CliError::detail);
    match why {
        Some(why) => error.detail(format!("the rollback stops at {why}")),
        None if result.stuck.is_empty() => error.fix(format!(
            "{} looks for the cause; after its advice: {}",
            Query::Doctor,
            WorkflowRequest::Undo
        )),
        None => error.fix(format!(
            "when {} can be changed again: {}",
            Vec::from_iter(result.stuck.iter().map(Target::name)).join(", "),
            WorkflowRequest::Undo
        )),
    }
}

fn run_rollback(
    args: &UndoArgs,
    target: &Subject,
    rollback: &Rollback,
    output: &Output,
) -> Result<RolledBack, CliError> {
    let FoundReceipt { path, receipt } = target.found.clone();
    let mut context = build_context(args, target.spec.as_ref(), &receipt)?;
    let stuck = rollback.unreachable.keys().cloned().collect();
    context
        .nodes
        .retain(|node| !rollback.unreachable.contains_key(&(&node.name).into()));
    let events = StepEvents::new(output, &target.found.receipt.plan);
    let guard = InterruptGuard {
        output,
        receipt: Some(path.clone()),
        next: format!("Continue: {}", WorkflowRequest::Undo),
    };
    block_on(async {
        let copies = store::copies(&context.hosts, target.spec.as_deref(), &receipt.plan);
        let journal = Journal::reopen(receipt, path, copies);
        let result = roll_back(journal, rollback.end, stuck, &mut context, &events).await;
        guard.disarm();
        result
    })
}

/// Finds the named receipt, or this cluster's latest one that is still in effect.
fn find(args: &UndoArgs, session: &Session, output: &Output) -> Result<Option<Subject>, CliError> {
    // Not every plan needs the cluster file, so an error in it is reported only later.
    let file = cluster_source::load_optional(session);
    let cluster = file
        .as_ref()
        .ok()
        .and_then(Option::as_deref)
        .map(ClusterRecord::of);
    let found = match &args.receipt {
        Some(path) => {
            let receipt = load(path)?;
            let receipt_owner = cluster.as_ref().map(|cluster| owner(&receipt, cluster));
            if let Some(Owner::Other(other)) = receipt_owner {
                return Err(other_cluster_error(path, &other));
            }
            Some(FoundReceipt {
                path: path.clone(),
                receipt,
            })
        }
        None => {
            let mut newest = list_receipts(&session.run, output)?
                .receipts
                .into_iter()
                .rev();
            newest.find(|found| {
                let receipt = &found.receipt;
                !receipt.in_effect().is_empty() && !is_for_other_cluster(receipt, cluster.as_ref())
            })
        }
    };
    let Some(found) = found else { return Ok(None) };
    let recorded = RecordedCluster::of(&found.receipt)?;
    let names_members = recorded
        .as_ref()
        .is_some_and(|it| !it.flags.nodes.member.is_empty());
    let file = match file {
        Err(error) if !names_members && needs_file(&found.receipt) => return Err(error),
        file => file.ok().flatten(),
    };
    let spec = match (file, recorded) {
        (file, Some(recorded)) if file.is_some() || names_members => {
            let spec = cluster_source::or_flags(file.map(|it| it.spec), &recorded.flags)?;
            Some(cluster_source::connect(spec, session))
        }
        (None, _) if !is_all_local(&found.receipt) => Some(this_host(&found, session)?),
        (file, _) => file,
    };
    Ok(Some(Subject { found, spec }))
}

/// Reads the cluster from this host, as the command did if neither a file nor flags named its hosts.
fn this_host(found: &FoundReceipt, session: &Session) -> Result<Cluster, CliError> {
    let spec = cluster_source::file_or_this_host(session, cluster_source::ThisHost::OnlyMember)?;
    if let Owner::Other(other) = owner(&found.receipt, &ClusterRecord::of(&spec)) {
        return Err(other_cluster_error(&found.path, &other));
    }
    Ok(cluster_source::connect(spec, session))
}

/// True if only the operator's own directories were changed.
fn is_all_local(receipt: &Receipt) -> bool {
    !store::concerns_hosts(&receipt.plan)
}

/// True if undoing the plan requires the cluster file, to locate the hosts or to check which
/// cluster a receipt from another directory belongs to.
fn needs_file(receipt: &Receipt) -> bool {
    let is_from_here = std::env::current_dir().is_ok_and(|here| here == receipt.directory);
    !is_all_local(receipt) || (receipt.cluster.is_some() && !is_from_here)
}

fn other_cluster_error(path: &Path, other: &str) -> CliError {
    CliError::refused(
        RefusalId::OtherCluster,
        "the receipt is about another cluster",
    )
    .detail(path.display().to_string())
    .found(other)
    .fix(format!(
        "name that cluster's file: {}",
        WorkflowRequest::UndoInOtherCluster
    ))
}

/// Lists the receipts in the state directory, and warns about unreadable ones.
pub(super) fn list_receipts(run: &Run, output: &Output) -> Result<Listing, CliError> {
    run.ensure_trusted_state()
        .map_err(|error| change::insecure_state_error(&error))?;
    run.fetch_receipts().map_err(receipt_error)?;
    let listing = read_all(&run.receipts()).map_err(receipt_error)?;
    for error in &listing.damaged {
        output.warn(format!("skipped: {error}"));
    }
    Ok(listing)
}

pub(super) fn load(path: &Path) -> Result<Receipt, CliError> {
    load_trusted_receipt(path).map_err(receipt_error)
}

pub(super) fn receipt_error(error: ReceiptError) -> CliError {
    match &error {
        ReceiptError::InsecurePermissions(why) => change::insecure_state_error(why),
        _ => error.into(),
    }
}

/// Observes the current state and determines which steps can be undone.
fn observe(args: &UndoArgs, target: &Subject, receipt: &Receipt) -> Result<Rollback, CliError> {
    let mut unreachable = match &target.spec {
        Some(spec) => unreachable_hosts(spec, receipt)?,
        None => BTreeMap::new(),
    };
    unreachable.extend(files_of_another_operator(receipt).map(|why| (Target::Operator, why)));
    let mut nodes = affected_nodes(receipt);
    let includes_operator = nodes.remove(Target::Operator.name());
    let mut found = BTreeMap::new();
    if let Some(spec) = target.spec.as_ref().filter(|_| !nodes.is_empty()) {
        let access = super::etcd::access(&args.etcd, Some(spec)).map_err(|error| error.one_line());
        found = block_on(votes(spec, access, &nodes))?;
    }
    if includes_operator {
        found.insert(Target::Operator.to_string(), vote_here(receipt));
    }
    let expired = expired(
        receipt,
        target.spec.as_ref(),
        &unreachable,
        Timestamp::now(),
    )?;
    let rollback = plan_rollback(receipt, &found, &expired).without(receipt, unreachable);
    if let Some(spec) = &target.spec
        && let Some(refusal) = block_on(check_old_addresses(spec, receipt, &rollback))??
    {
        return Err(refusal.into());
    }
    Ok(rollback)
}

/// Describes the steps in effect that changed files on another operator's machine, if any.
fn files_of_another_operator(receipt: &Receipt) -> Option<String> {
    let machine = receipt
        .machine
        .as_ref()
        .filter(|_| !receipt.is_from(&machine::name()))?;
    let steps = receipt
        .in_effect()
        .into_iter()
        .map(|number| &receipt.plan.steps[number - 1]);
    let own = steps.filter(|step| step.host() == Some(Target::Operator));
    let done: Vec<_> = own.map(|step| step.action.to_string()).collect();
    (!done.is_empty()).then(|| {
        format!(
            "On {machine}, this stays as it is: {}. Correct it there, and in every copy of that file.",
            done.join("; ")
        )
    })
}

/// Builds the context: nodes from the cluster file or flags, and etcd if the plan changed it.
fn build_context(
    args: &UndoArgs,
    spec: Option<&Cluster>,
    receipt: &Receipt,
) -> Result<Context, CliError> {
    let mut changed: Vec<_> = receipt
        .plan
        .targets()
        .into_iter()
        .map(String::from)
        .collect();
    // A step of the operator may have written `w1:/etc/hosts`.
    let written = receipt
        .plan
        .steps
        .iter()
        .flat_map(|step| step.action.written());
    changed.extend(written.filter_map(|path| Some(etcdha_model::node_path(path)?.0.to_string())));
    let members = spec.iter().flat_map(|spec| {
        let members = spec.members.iter();
        spec.nodes(members.filter(|it| !it.is_worker() || changed.contains(&it.name.to_string())))
    });
    // Changes to another machine's local files can't be undone from here.
    let own = receipt.is_from(&machine::name()).then(operator_node);
    let nodes = members.chain(own).collect();
    let touches_etcd = receipt.plan.steps.iter().any(|step| step.voters.is_some());
    let mut actions = receipt.plan.steps.iter().map(|step| &step.action);
    let access = if touches_etcd {
        Some(super::etcd::access(&args.etcd, spec)?)
    } else if actions.any(|action| matches!(action, Action::SwapData(_))) {
        // Only to verify that the members serve again: the rollback must not depend on it.
        super::etcd::access(&args.etcd, spec).ok()
    } else {
        None
    };
    Ok(Context {
        nodes,
        hosts: spec.map(|spec| spec.hosts.clone()).unwrap_or_default(),
        access,
        backup_dir: change::backups(&args.state.dir()),
        ..Context::default()
    })
}
