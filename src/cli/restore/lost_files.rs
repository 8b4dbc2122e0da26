//! `etcdha restore` for hosts that have lost files, but not their data.

use std::collections::BTreeSet;
use std::sync::Arc;

use etcdha_model::NodeName;
use etcdha_model::request::Query;
use etcdha_planner::commands::restore::choice::Goal;
use etcdha_planner::commands::restore::lost_files::RepairRequest;
use etcdha_planner::findings::lines;
use etcdha_planner::loss::lost_files::{COMMAND, Losses, RepairScope};
use etcdha_steps::Receipt;
use etcdha_workflow::apply::verify;
use etcdha_workflow::restore::lost_files::{self, PlannedRepair};
use serde::Serialize;

use super::dispatch::Restore;
use super::{RestoreClusterArgs, origin};
use crate::cli::change::{Change, Changed, Scope, ensure_unlocked};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Style, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::{apply, etcd};

/// Puts lost files back.
pub(super) fn run(mut restore: Restore<'_>) -> Outcome {
    let (args, session, output) = (restore.args, restore.session, restore.output);
    let path = &restore.file.file.path;
    let request = apply::request_for(restore.remaining(), path, &args.etcd, args.wait, session)?;
    let is_own = |it: &&Receipt| it.plan.command == COMMAND;
    let unfinished = session.run.unfinished().map(|it| &it.receipt);
    let scope = RepairScope {
        is_demanded: restore.intent.goal == Goal::Files,
        unfinished: unfinished.filter(is_own).map(|it| &it.plan),
        is_continued: request.is_continued,
    };
    let losses = Losses::of(&restore.inventory, scope)?;
    losses.ensure_repairable(session.run.interrupted().is_some_and(|it| !is_own(&it)))?;
    if restore.backup.copy().is_some() {
        let what = "--files-from: a copy of keys serves only to rebuild bare hosts, and these have their data";
        return Err(
            CliError::usage(what).fix("put the copied files back at their paths, and leave it out")
        );
    }
    let files = if restore.backup.may_have_files() {
        restore.backup.take_files()?
    } else {
        None
    };
    let origin = files
        .as_ref()
        .map(|it| origin::judge(&restore, it, None))
        .transpose()?;
    let record = files.as_ref().and_then(|it| it.source.record.as_ref());
    let saved_cluster = record.and_then(|it| it.cluster.id.parse().ok());
    let warning = files
        .as_ref()
        .and_then(|it| it.retired_keys_warning(&request.spec, &session.run));
    let scope = Scope::cluster(&request.spec);
    ensure_unlocked(&session.run, &scope, args.common.change)?;
    let repair = RepairRequest {
        spec: request.spec.spec.clone(),
        losses,
        backup: files.map(|it| Arc::new(it.opened)),
        saved_cluster,
        wait_seconds: request.add.wait_seconds,
    };
    let planned = lost_files::plan(request, restore.inventory, repair, &restore.file);
    let mut planned = planned.map_err(etcd::observe_error)?;
    planned
        .plan
        .notes
        .extend(warning.filter(|_| !planned.plan.steps.is_empty()));
    if !planned.plan.steps.is_empty() {
        planned.plan.notes.extend(origin.transpose()?);
    }
    block_on(Box::pin(apply_and_report(
        planned, scope, args, session, output,
    )))?
}

async fn apply_and_report(
    planned: PlannedRepair,
    scope: Scope,
    args: &RestoreClusterArgs,
    session: &Session,
    output: &Output,
) -> Outcome {
    let spec = planned.spec().clone();
    let repair = planned.repair();
    let masters = repair.masters();
    let members = repair.members();
    let mut remaining = repair.problems();
    let quorum_problem = repair.quorum_problem();
    let change = Change::new(planned.plan.clone(), args.common.change, session, scope);
    let change = change.shown_by_phase().with_targets(Vec::new());
    let changed = change.run_phases(output, async |active, events| {
        planned.apply(active, events).await
    });
    let receipt = match changed.await? {
        Changed::DryRun => {
            remaining.iter().for_each(|problem| output.warn(problem));
            return Ok(ExitCode::Done);
        }
        Changed::Nothing => None,
        Changed::Applied(finished) => Some(finished.receipt.display().to_string()),
    };
    // The changes are complete, whatever else turns out to be wrong.
    session.run.succeeded();
    let access = etcd::access(&args.etcd, Some(&spec))?;
    let verdict = Box::pin(verify(&spec, &access, &session.run, receipt.is_some())).await;
    let (summary, problems) = match verdict {
        Ok(verdict) => (Some(verdict.summary.clone()), lines(verdict.problems())),
        Err(error) => (
            None,
            vec![format!("{error}; fix: {} says what to do", Query::Doctor)],
        ),
    };
    remaining.extend(quorum_problem.filter(|_| !problems.is_empty()));
    let report = RepairReport {
        masters,
        members,
        summary,
        problems: [remaining, problems].concat(),
        receipt,
    };
    output.emit(&report)?;
    Ok(if report.problems.is_empty() {
        ExitCode::Done
    } else {
        ExitCode::Problems
    })
}

struct RepairReport {
    masters: Vec<NodeName>,
    members: Vec<NodeName>,
    /// A sentence on what was seen to work, if etcd answers.
    summary: Option<String>,
    problems: Vec<String>,
    /// `None` if there was nothing to do.
    receipt: Option<String>,
}

impl Report for RepairReport {
    const KIND: &'static str = "FileRestoreResult";

    fn document(&self) -> impl Serialize {
        v1::FileRestoreResult {
            result: self.receipt.as_ref().map_or("unchanged", |_| "applied"),
            masters: self.masters.iter().map(ToString::to_string).collect(),
            members: self.members.iter().map(ToString::to_string).collect(),
            problems: self.problems.clone(),
            receipt: self.receipt.clone(),
        }
    }

    fn page(&self, page: &mut Page) {
        for problem in &self.problems {
            page.remark(&Style::Warn.paint("warning:"), &sanitize(problem));
        }
        let hosts = self
            .masters
            .iter()
            .chain(&self.members)
            .map(NodeName::as_str);
        let hosts = Vec::from_iter(BTreeSet::from_iter(hosts)).join(", ");
        page.line(match self.receipt {
            Some(_) => format!("The files of {hosts} are back, and etcd has kept its data."),
            None if !self.problems.is_empty() => "No file was put back.".to_owned(),
            None => "No host that has its data lacks a file that it needs to run.".to_owned(),
        });
        if let Some(summary) = &self.summary {
            page.line(sanitize(summary));
        }
        if let Some(receipt) = &self.receipt {
            page.hint(format!("Receipt: {receipt}"));
        }
    }
}
