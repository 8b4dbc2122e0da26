//! The common flow of commands that change something: show the plan, confirm, lock, apply, report.

mod aftermath;
mod effects;
mod error;
mod events;
mod phased_plan;
mod plan;
mod result;
mod state;

use std::path::PathBuf;

pub(super) use aftermath::still_in_effect;
pub(super) use error::{insecure_state_error, run_error, ways_out, with_ways_out};
use etcdha_engine::{Applied, Context};
use etcdha_model::request::WorkflowRequest;
use etcdha_planner::rolling::needs_consent_to_pause;
use etcdha_steps::Plan;
use etcdha_workflow::receipts::store::remove_temp_files;
pub(super) use etcdha_workflow::run::Scope;
use etcdha_workflow::run::{ActiveRun, Run};
pub(super) use events::{StepEvents, events_of_phases};
use phased_plan::PhasedPlanReport;
pub(super) use phased_plan::{Detail, idle_sentence};
pub(super) use plan::PlanReport;
pub(super) use result::{ChangeResult, nothing_to_do};
pub(super) use state::{StateArgs, backups, receipts};

use super::args::ChangeArgs;
use super::error::CliError;
use super::output::{Consent, Output, Report};

/// The outcome of running a plan.
pub(super) enum Changed {
    /// It was only shown.
    DryRun,
    /// There was nothing to do.
    Nothing,
    /// It was applied.
    Applied(Applied),
}

/// A plan with everything that is needed to apply it.
pub(super) struct Change<'a> {
    /// The plan.
    pub(super) plan: Plan,
    /// `--yes` and `--dry-run`.
    pub(super) args: ChangeArgs,
    /// The command that it belongs to.
    pub(super) run: &'a Run,
    /// What is changed. Two runs with the same scope never interleave on this host.
    pub(super) scope: Scope,
}

impl<'a> Change<'a> {
    /// Shows the plan, asks for confirmation, and applies it.
    ///
    /// # Errors
    /// As [`Output::propose`]; a lock that another run holds; a step that failed.
    pub(super) async fn run(self, context: Context, output: &Output) -> Result<Changed, CliError> {
        match self.confirm(output)? {
            Some(ended) => Ok(ended),
            None => self.apply(context, output).await,
        }
    }

    /// Shows the plan and asks for confirmation. Returns `None` if it is to be applied.
    ///
    /// # Errors
    /// As [`Output::propose`]; another run is unfinished.
    pub(super) fn confirm(&self, output: &Output) -> Result<Option<Changed>, CliError> {
        let report = PlanReport(&self.plan);
        self.confirm_with(&report, output, || {
            output.consent(self.args, &self.question())
        })
    }

    /// As [`Change::confirm`], for a plan with many phases.
    pub(super) fn confirm_phases(
        &self,
        detail: Detail,
        output: &Output,
    ) -> Result<Option<Changed>, CliError> {
        let report = PhasedPlanReport::new(&self.plan, detail);
        self.confirm_with(&report, output, || {
            output.consent(self.args, &self.question())
        })
    }

    /// As [`Change::confirm_phases`], but the answer must be the cluster's name.
    pub(super) fn confirm_by_typing(
        &self,
        name: &str,
        detail: Detail,
        output: &Output,
    ) -> Result<Option<Changed>, CliError> {
        let report = PhasedPlanReport::new(&self.plan, detail);
        let question = format!("Type the cluster's name, {name}, to go on:");
        self.confirm_with(&report, output, || {
            output.consent_by_typing(self.args, &question, name)
        })
    }

    fn question(&self) -> String {
        let question = match self.plan.steps.len() {
            1 => "Apply this step".to_owned(),
            steps => format!("Apply these {steps} steps"),
        };
        let replacement = self.plan.replacement.as_ref();
        if let Some(loss) = replacement.and_then(|it| it.loss.as_ref()) {
            format!("{question}, which replace the cluster's data, and lose {loss}?")
        } else if needs_consent_to_pause(&self.plan) {
            format!("{question}, although the cluster pauses meanwhile?")
        } else if self
            .plan
            .steps
            .iter()
            .any(|step| matches!(step.action, etcdha_steps::Action::SwapData(_)))
        {
            format!("{question}, which replace the cluster's data?")
        } else {
            format!("{question}?")
        }
    }

    fn confirm_with(
        &self,
        report: &impl Report,
        output: &Output,
        ask: impl FnOnce() -> Result<Consent, CliError>,
    ) -> Result<Option<Changed>, CliError> {
        self.check()?;
        if self.plan.is_empty() {
            if self.args.dry_run {
                output.emit(report)?;
            } else {
                remove_temp_files(&self.run.receipts());
            }
            return Ok(Some(Changed::Nothing));
        }
        ensure_unlocked(self.run, &self.scope, self.args)?;
        output.show_plan(report, self.args)?;
        if ask()? == Consent::DryRun {
            return Ok(Some(Changed::DryRun));
        }
        // A blank line separates the plan from the progress output.
        output.note("");
        Ok(None)
    }

    /// Checks that the plan may be applied.
    ///
    /// # Errors
    /// As [`Run::check`].
    pub(super) fn check(&self) -> Result<(), CliError> {
        let checked = self.run.check(&self.scope, &self.plan);
        checked.map_err(|error| run_error(error, self.run))
    }

    /// Like [`Change::run`], for a command that has no report of its own.
    ///
    /// # Errors
    /// The same as for `run`.
    pub(super) async fn run_and_report(
        self,
        context: Context,
        output: &Output,
    ) -> Result<Changed, CliError> {
        let is_dry = self.args.dry_run;
        let changed = self.run(context, output).await?;
        match &changed {
            Changed::Applied(applied) => {
                output.emit(&ChangeResult::Applied(&applied.receipt_path))?;
            }
            Changed::Nothing if !is_dry => output.emit(&ChangeResult::Unchanged)?,
            Changed::Nothing | Changed::DryRun => {}
        }
        Ok(changed)
    }

    /// Applies the plan without showing it or asking for confirmation.
    ///
    /// # Errors
    /// A lock that another run holds; a step that failed.
    pub(super) async fn run_without_prompt(
        self,
        context: Context,
        output: &Output,
    ) -> Result<Changed, CliError> {
        self.check()?;
        if self.plan.is_empty() {
            return Ok(Changed::Nothing);
        }
        self.apply(context, output).await
    }

    async fn apply(self, context: Context, output: &Output) -> Result<Changed, CliError> {
        let (mut active, guard) = self.begin(None, output)?;
        let events = StepEvents::new(output, &self.plan);
        let outcomes = active.apply(self.plan, Vec::new(), context, &events).await;
        guard.disarm();
        Ok(Changed::Applied(Applied {
            outcomes: outcomes.map_err(|error| run_error(error, self.run))?,
            receipt_path: active.finish(&events),
        }))
    }

    /// Takes the locks and writes the receipt: see [`Run::begin`].
    ///
    /// # Errors
    /// As there.
    pub(super) fn begin<'o>(
        &self,
        targets: Option<Vec<String>>,
        output: &'o Output,
    ) -> Result<(ActiveRun<'a>, InterruptGuard<'o>), CliError> {
        let active = self.run.begin(&self.scope, self.plan.clone(), targets);
        let active = active.map_err(|error| run_error(error, self.run))?;
        let flag = state::flag_for(self.run.state());
        let guard = InterruptGuard {
            output,
            receipt: Some(active.receipt().to_owned()),
            next: format!(
                "Finish it: {}{flag}\nUndo it: {}{flag}",
                WorkflowRequest::Resume,
                WorkflowRequest::Undo
            ),
        };
        Ok((active, guard))
    }
}

/// True if the plan is only shown, or if a person at a terminal is asked about it.
pub(super) fn is_reviewed(args: ChangeArgs, output: &Output) -> bool {
    args.dry_run || (!args.yes && output.is_interactive())
}

/// Refuses a change while another run holds its lock. A dry run needs no lock.
///
/// # Errors
/// The refusal `locked`.
pub(super) fn ensure_unlocked(run: &Run, scope: &Scope, args: ChangeArgs) -> Result<(), CliError> {
    if args.dry_run {
        return Ok(());
    }
    let unlocked = run.ensure_unlocked(scope);
    unlocked.map_err(|error| run_error(error, run))
}

/// A drop guard that prints what to do next if a signal cancels the future that applies a plan.
pub(super) struct InterruptGuard<'a> {
    pub(super) output: &'a Output,
    pub(super) receipt: Option<PathBuf>,
    pub(super) next: String,
}

impl InterruptGuard<'_> {
    pub(super) fn disarm(mut self) {
        self.receipt = None;
    }
}

impl Drop for InterruptGuard<'_> {
    fn drop(&mut self) {
        if let Some(receipt) = self.receipt.as_ref().filter(|path| path.exists()) {
            let (receipt, next) = (receipt.display(), &self.next);
            self.output
                .note(format!("What was done so far: {receipt}\n{next}"));
        }
    }
}

pub(super) fn list(numbers: &[usize]) -> String {
    let texts: Vec<_> = numbers.iter().map(ToString::to_string).collect();
    texts.join(", ")
}
