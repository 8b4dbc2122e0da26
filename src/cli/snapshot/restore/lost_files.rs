//! `etcdha restore` for hosts that have lost files, but not their data.

use std::collections::BTreeSet;

use etcdha_model::NodeName;
use etcdha_planner::findings::lines;
use etcdha_workflow::ObserveError;
use etcdha_workflow::apply::rebuild::lost_files::{self, COMMAND, PlannedRepair};
use etcdha_workflow::apply::verify;
use serde::Serialize;

use super::{CommonArgs, refused};
use crate::cli::change::{
    Change, Changed, Detail, Scope, ensure_unlocked, events_of_phases, run_error,
};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Style, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::snapshot::selection::Purpose;
use crate::cli::snapshot::source::{self, OpenError};
use crate::cli::{apply, cluster_source, etcd};

/// Puts lost files back. Returns `None` if the data is to be restored instead: a flag says so, or no
/// master that has its data lacks a file.
pub(super) fn run(
    args: &CommonArgs,
    is_demanded: bool,
    session: &Session,
    output: &Output,
) -> Result<Option<ExitCode>, CliError> {
    let is_about_data =
        !args.source.moment.is_empty() || args.bump_revision.is_some() || args.from_other_cluster;
    if args.replace_running || is_about_data || !args.without.is_empty() {
        return Ok(None);
    }
    let Some(file) = cluster_source::read(session)? else {
        return if is_demanded {
            Err(cluster_source::no_file())
        } else {
            Ok(None)
        };
    };
    if !is_demanded && file.checked.spec.control_planes().next().is_none() {
        return Ok(None);
    }
    let spec = cluster_source::connect(file.checked.spec, session);
    let request = apply::request_for(spec, &file.path, &args.etcd, args.wait, session)?;
    // Once the files are back, only the receipt keeps a repeated command from replacing the data.
    // That holds also while a host has not yet released the lock of a run that was killed.
    let unfinished = session.run.unfinished();
    let is_ours = unfinished.map(|it| it.receipt.plan.command == COMMAND);
    let is_restoring_data = is_ours == Some(false) && session.run.interrupted().is_some();
    if !is_demanded && is_restoring_data {
        return Ok(None);
    }
    let begun = unfinished.filter(|_| is_ours == Some(true));
    let losses = lost_files::find(&request, is_demanded, begun.map(|it| &it.receipt.plan))?;
    if !is_demanded && is_ours != Some(true) && !losses.are_certain() {
        return Ok(None);
    }
    losses
        .ensure_repairable(is_restoring_data)
        .map_err(refused)?;
    let (mut backup, mut saved_cluster) = (None, None);
    // Without a key, no backup has files that could be used.
    if args.source.has_location() || args.source.has_identity() {
        let opened = args.source.open(Purpose::Snapshot, session, output);
        let (backups, opened) = opened.map_err(OpenError::into_cli_error)?;
        saved_cluster = opened
            .record
            .as_ref()
            .and_then(|it| it.cluster.id.parse().ok());
        backup = source::open_best_files(&backups, &opened, output)
            .map_err(OpenError::into_cli_error)?;
    }
    let scope = Scope::cluster(&request.spec);
    ensure_unlocked(&session.run, &scope, args.change)?;
    let planned = lost_files::plan(request, losses, backup, saved_cluster);
    let planned = planned.map_err(|error| match error {
        ObserveError::Refused(mut refusal) => {
            if !is_demanded {
                refusal
                    .fix
                    .push_str("; to replace the data instead: --replace-running");
            }
            refused(refusal)
        }
        error => etcd::observe_error(error),
    })?;
    block_on(Box::pin(apply_and_report(
        planned, scope, args, session, output,
    )))?
    .map(Some)
}

async fn apply_and_report(
    planned: PlannedRepair,
    scope: Scope,
    args: &CommonArgs,
    session: &Session,
    output: &Output,
) -> Outcome {
    let (spec, masters) = (planned.spec().clone(), planned.masters.clone());
    let (members, mut remaining) = (planned.members.clone(), planned.problems.clone());
    let quorum_problem = planned.quorum_problem.clone();
    let change = Change {
        plan: planned.plan.clone(),
        args: args.change,
        run: &session.run,
        scope,
    };
    let detail = Detail::of(session);
    let receipt = match change.confirm_phases(detail, output)? {
        Some(Changed::Nothing) if !args.change.dry_run => {
            change.plan.warnings().for_each(|note| output.warn(note));
            None
        }
        Some(_) => {
            for problem in &remaining {
                output.warn(problem);
            }
            return Ok(ExitCode::Done);
        }
        None => {
            let (active, guard) = change.begin(Some(Vec::new()), output)?;
            let receipt = active.receipt().display().to_string();
            let events = events_of_phases(output, &change.plan, detail);
            let result = Box::pin(planned.apply(active, &*events)).await;
            guard.disarm();
            result.map_err(|error| run_error(error, &session.run))?;
            Some(receipt)
        }
    };
    // The changes are complete, whatever else turns out to be wrong.
    session.run.succeeded();
    let access = etcd::access(&args.etcd, Some(&spec))?;
    let verdict = Box::pin(verify(&spec, &access, &session.run, receipt.is_some())).await;
    let (summary, problems) = match verdict {
        Ok(verdict) => (Some(verdict.summary.clone()), lines(verdict.problems())),
        Err(error) => (
            None,
            vec![format!("{error}; fix: etcdha doctor says what to do")],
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
