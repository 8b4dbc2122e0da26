//! The common flow of commands that change something: show the plan, confirm, lock, apply, report.

mod aftermath;
mod effects;
mod ending;
mod error;
mod events;
mod phased_plan;
mod plan;
mod result;
mod settings;
mod state;

use std::path::{Path, PathBuf};
use std::pin::Pin;

pub(super) use aftermath::still_in_effect;
pub(super) use effects::differences;
pub(super) use error::{insecure_state_error, run_error, ways_out, with_ways_out};
use etcdha_engine::{Applied, Context, Events};
use etcdha_model::request::WorkflowRequest;
use etcdha_planner::rolling::needs_consent_to_pause;
use etcdha_steps::{Action, Plan};
use etcdha_workflow::ObserveError;
use etcdha_workflow::receipts::store::remove_temp_files;
pub(super) use etcdha_workflow::run::Scope;
use etcdha_workflow::run::{ActiveRun, Run, RunError};
pub(super) use events::StepEvents;
use events::events_of_phases;
pub(super) use phased_plan::idle_sentence;
use phased_plan::{Detail, PhasedPlanReport};
pub(super) use plan::PlanReport;
pub(super) use result::{ChangeResult, Results, nothing_to_do};
pub(super) use settings::{grouped_settings, setting_line};
pub(super) use state::{StateArgs, backups, receipts};

use super::args::ChangeArgs;
use super::error::CliError;
use super::output::Output;
use super::session::Session;

/// How a change has ended.
pub(super) enum Changed<T = Applied> {
    /// `--dry-run` has shown the plan, even if it is empty. The command prints no other result.
    DryRun,
    /// There was nothing to do.
    Nothing,
    Applied(T),
}

/// What a change with several phases has returned, and where its receipt is.
pub(super) struct Finished<T> {
    pub(super) result: T,
    pub(super) receipt: PathBuf,
}

/// How the operator agrees to a change.
enum Confirmation {
    YesOrNo,
    /// The answer must be this name of the cluster.
    TypedName(String),
    /// The plan is neither shown nor confirmed, except that `--dry-run` shows it.
    Unneeded,
}

type Preparation<'a> = Pin<Box<dyn Future<Output = Result<(), CliError>> + 'a>>;

/// A plan with everything that is needed to show, confirm and apply it.
pub(super) struct Change<'a> {
    pub(super) plan: Plan,
    pub(super) run: &'a Run,
    /// It reads the cluster file again for the ending.
    session: Option<&'a Session>,
    args: ChangeArgs,
    /// What is changed. Two runs with the same scope never interleave on this host.
    scope: Scope,
    confirmation: Confirmation,
    detail: Detail,
    /// True if the plan is too long to be shown as a list of its steps.
    is_shown_by_phase: bool,
    /// The members that the request was resolved to, if they are not simply those that it names.
    targets: Option<Vec<String>>,
    /// This runs after the confirmation, and before the locks are taken.
    preparation: Option<Preparation<'a>>,
}

impl<'a> Change<'a> {
    pub(super) fn new(plan: Plan, args: ChangeArgs, session: &'a Session, scope: Scope) -> Self {
        Self {
            session: Some(session),
            detail: Detail::of(session),
            ..Self::in_run(plan, args, &session.run, scope)
        }
    }

    /// A change on which nothing of a cluster depends, in a run that need not be the session's.
    pub(super) fn in_run(plan: Plan, args: ChangeArgs, run: &'a Run, scope: Scope) -> Self {
        Self {
            plan,
            run,
            session: None,
            args,
            scope,
            confirmation: Confirmation::YesOrNo,
            detail: Detail::Steps,
            is_shown_by_phase: false,
            targets: None,
            preparation: None,
        }
    }

    /// Gives the plan one line for each phase, unless the session's flags ask for every step.
    pub(super) fn shown_by_phase(mut self) -> Self {
        self.is_shown_by_phase = true;
        self
    }

    /// For a change after which etcdha has nothing to keep in step.
    pub(super) fn without_ending(mut self) -> Self {
        self.session = None;
        self
    }

    /// Has the operator confirm by typing the cluster's name.
    pub(super) fn confirmed_by_name(mut self, cluster: &str) -> Self {
        self.confirmation = Confirmation::TypedName(cluster.to_owned());
        self
    }

    /// Applies the plan without a question unless `is_needed`, for commands that may only add files.
    pub(super) fn asking_only_if(mut self, is_needed: bool) -> Self {
        if !is_needed {
            self.confirmation = Confirmation::Unneeded;
        }
        self
    }

    /// Names the members for the receipt: see [`Run::begin`].
    pub(super) fn with_targets(mut self, targets: Vec<String>) -> Self {
        self.targets = Some(targets);
        self
    }

    /// Does this work, such as saving a snapshot, once the operator has agreed. If it fails, nothing is
    /// changed.
    pub(super) fn prepared_by(
        mut self,
        work: impl Future<Output = Result<(), CliError>> + 'a,
    ) -> Self {
        self.preparation = Some(Box::pin(work));
        self
    }

    /// Shows the plan, asks, takes the locks, and lets `apply` carry the plan out. Every command that
    /// changes something goes through here.
    ///
    /// # Errors
    /// The operator declines or can't be asked, another run is unfinished or holds a lock, or a step
    /// fails.
    pub(super) async fn run_phases<T>(
        mut self,
        output: &Output,
        apply: impl AsyncFnOnce(ActiveRun<'a>, &dyn Events) -> Result<T, RunError>,
    ) -> Result<Changed<Finished<T>>, CliError> {
        let run = self.run;
        let explain = |error| run_error(error, run);
        run.check(&self.scope, &self.plan).map_err(explain)?;
        if self.args.dry_run {
            if !(self.plan.is_empty()
                && self.plan.phases.is_empty()
                && self.plan.postponed.is_empty())
            {
                output.found_work(self.args);
            }
            self.show_plan(output)?;
            return Ok(Changed::DryRun);
        }
        if self.plan.is_empty() {
            remove_temp_files(&run.receipts());
            self.plan.warnings().for_each(|note| output.warn(note));
            return Ok(Changed::Nothing);
        }
        self.confirm(output)?;
        if let Some(preparation) = self.preparation.take() {
            preparation.await?;
        }
        let events = events_of_phases(output, &self.plan, self.detail);
        let active = run.begin(&self.scope, self.plan, self.targets);
        let active = active.map_err(explain)?;
        let receipt = active.receipt().to_owned();
        let guard = InterruptGuard::of_run(run, &receipt, output);
        let result = Box::pin(apply(active, &*events)).await;
        guard.disarm();
        Ok(Changed::Applied(Finished {
            result: result.map_err(explain)?,
            receipt,
        }))
    }

    /// Runs a plan whose steps are all known in advance, and then its ending.
    ///
    /// # Errors
    /// They are those of [`Change::run_phases`].
    pub(super) async fn run(self, context: Context, output: &Output) -> Result<Changed, CliError> {
        let plan = self.plan.clone();
        let changed = self.run_with_ending(output, async |mut active, events| {
            let outcomes = active.apply(plan, Vec::new(), context, events).await?;
            Ok((active, outcomes))
        });
        Ok(match changed.await? {
            Changed::DryRun => Changed::DryRun,
            Changed::Nothing => Changed::Nothing,
            Changed::Applied(finished) => Changed::Applied(Applied {
                outcomes: finished.result,
                receipt_path: finished.receipt,
            }),
        })
    }

    /// Runs the plan and states the result, for a command that has no report of its own.
    ///
    /// # Errors
    /// They are those of [`Change::run_phases`].
    pub(super) async fn run_and_report(
        self,
        context: Context,
        results: Results<'_>,
        output: &Output,
    ) -> Result<Changed, CliError> {
        let changed = self.run(context, output).await?;
        results.report(&changed, output)?;
        Ok(changed)
    }

    fn show_plan(&self, output: &Output) -> Result<(), CliError> {
        if self.is_shown_by_phase {
            output.show_plan(&PhasedPlanReport::new(&self.plan, self.detail), self.args)
        } else {
            output.show_plan(&PlanReport(&self.plan), self.args)
        }
    }

    /// Shows the plan, and returns if the operator agrees to it.
    fn confirm(&self, output: &Output) -> Result<(), CliError> {
        if matches!(self.confirmation, Confirmation::Unneeded) {
            return Ok(());
        }
        ensure_unlocked(self.run, &self.scope, self.args)?;
        self.show_plan(output)?;
        if let Confirmation::TypedName(name) = &self.confirmation {
            let question = format!("Type the cluster's name, {name}, to go on:");
            output.consent_by_typing(self.args, &question, name)?;
        } else {
            output.consent(self.args, &question(&self.plan))?;
        }
        // A blank line separates the plan from the progress output.
        output.note("");
        Ok(())
    }
}

fn question(plan: &Plan) -> String {
    let question = match plan.steps.len() {
        1 => "Apply this step".to_owned(),
        steps => format!("Apply these {steps} steps"),
    };
    let mut actions = plan.steps.iter().map(|step| &step.action);
    if let Some(loss) = plan.replacement.as_ref().and_then(|it| it.loss.as_ref()) {
        format!("{question}, which replace the cluster's data, and lose {loss}?")
    } else if needs_consent_to_pause(plan) {
        format!("{question}, although the cluster pauses meanwhile?")
    } else if actions.any(|action| matches!(action, Action::SwapData(_))) {
        format!("{question}, which replace the cluster's data?")
    } else {
        format!("{question}?")
    }
}

/// Shows `activity` as progress while a command looks at the cluster and plans. A refusal is the result
/// of a check that has worked, so it ends the line as a plan does.
///
/// # Errors
/// It returns the error of `planning`.
pub(super) async fn checking<T>(
    activity: &str,
    output: &Output,
    planning: impl Future<Output = Result<T, ObserveError>>,
) -> Result<T, ObserveError> {
    let progress = output.progress(activity);
    let planned = Box::pin(planning).await;
    if matches!(planned, Ok(_) | Err(ObserveError::Refused(_))) {
        progress.done();
    }
    planned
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

impl<'a> InterruptGuard<'a> {
    fn of_run(run: &Run, receipt: &Path, output: &'a Output) -> Self {
        let flag = state::flag_for(run.state());
        Self {
            output,
            receipt: Some(receipt.to_owned()),
            next: format!(
                "Finish it: {}{flag}\nUndo it: {}{flag}",
                WorkflowRequest::Resume,
                WorkflowRequest::Undo
            ),
        }
    }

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
