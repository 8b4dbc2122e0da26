//! What every command that changes something does with its plan: show it, ask, lock, apply, tell.

mod events;
mod in_turn;
mod meanwhile;
mod plan;
mod result;
mod scope;
mod state;

use std::path::{Path, PathBuf};

use jiff::Timestamp;

use crate::ops::receipts::tidy;
use crate::plan::{Applied, Failure, Plan, Receipt, StepError, World, apply};

use super::args::ChangeArgs;
use super::error::CliError;
use super::output::{Consent, Output};
pub(super) use events::StepEvents;
pub(super) use in_turn::of_several_plans;
pub(super) use meanwhile::{
    changed, demand_none, learn, look_again, look_begins, look_begins_there,
};
pub(super) use plan::PlanReport;
pub(super) use result::{ChangeResult, nothing_to_do};
pub(super) use scope::{Scope, believe, distrusted};
pub(super) use state::{StateArgs, arguments, backups, dir_of_this_run, receipts};

/// What came of a plan.
pub(super) enum Changed {
    /// It was only shown.
    DryRun,
    /// There was nothing to do.
    Nothing,
    /// It was applied.
    Applied(Applied),
}

/// A plan on its way.
pub(super) struct Change<'a> {
    /// The plan.
    pub(super) plan: Plan,
    /// `--yes` and `--dry-run`.
    pub(super) args: ChangeArgs,
    /// Where receipts, backups and locks are.
    pub(super) state: &'a Path,
    /// What is changed: two runs that change the same never interleave on this host.
    pub(super) scope: Scope,
}

impl Change<'_> {
    /// Shows the plan, asks, and applies it.
    ///
    /// # Errors
    /// As [`Output::propose`]; a lock that another run holds; a step that failed.
    pub(super) async fn run(self, world: World, output: &Output) -> Result<Changed, CliError> {
        let report = PlanReport(&self.plan);
        if self.plan.is_empty() {
            match self.args.dry_run {
                true => output.emit(&report)?,
                false => tidy(&receipts(self.state)),
            }
            return Ok(Changed::Nothing);
        }
        let question = match self.plan.steps.len() {
            1 => "Apply this step?".to_owned(),
            steps => format!("Apply these {steps} steps?"),
        };
        if output.propose(&report, self.args, &question)? == Consent::DryRun {
            return Ok(Changed::DryRun);
        }
        // The plan ends here, and what becomes of it begins.
        output.note("");
        self.run_unasked(world, output).await
    }

    /// [`Change::run`] for a command that has no report of its own.
    ///
    /// # Errors
    /// As that.
    pub(super) async fn run_and_report(
        self,
        world: World,
        output: &Output,
    ) -> Result<Changed, CliError> {
        let is_dry = self.args.dry_run;
        let changed = self.run(world, output).await?;
        match &changed {
            Changed::Applied(applied) => {
                output.emit(&ChangeResult::Applied(&applied.receipt_path))?;
            }
            Changed::Nothing if !is_dry => output.emit(&ChangeResult::Unchanged)?,
            Changed::Nothing | Changed::DryRun => {}
        }
        Ok(changed)
    }

    /// Applies the plan without showing it or asking.
    ///
    /// # Errors
    /// A lock that another run holds; a step that failed.
    pub(super) async fn run_unasked(
        self,
        mut world: World,
        output: &Output,
    ) -> Result<Changed, CliError> {
        if self.plan.is_empty() {
            return Ok(Changed::Nothing);
        }
        let _lock = self.scope.lock(self.state, &self.plan.command)?;
        demand_none(self.state, &self.scope)?;
        world.backup_dir = backups(self.state);
        let directory = std::env::current_dir().unwrap_or_default();
        let mut receipt = Receipt::new(self.plan, arguments(), directory, Timestamp::now());
        self.scope.note_in(&mut receipt);
        let events = StepEvents::new(output, &receipt.plan);
        let directory = receipts(self.state);
        let flag = state::flag_for(self.state);
        let guard = Interruption {
            output,
            receipt: Some(directory.join(receipt.file_name())),
            next: format!("Finish it: etcdha resume{flag}\nTake it back: etcdha undo{flag}"),
        };
        let headline = receipt.plan.headline.clone();
        let applied = apply(receipt, &directory, &mut world, &events).await;
        guard.averted();
        let applied = applied.map_err(failure)?;
        in_turn::remember(headline, &applied.receipt_path);
        Ok(Changed::Applied(applied))
    }
}

/// Tells what to do next when a signal ends the run: the work is dropped where it waits.
pub(super) struct Interruption<'a> {
    pub(super) output: &'a Output,
    pub(super) receipt: Option<PathBuf>,
    pub(super) next: String,
}

impl Interruption<'_> {
    pub(super) fn averted(mut self) {
        self.receipt = None;
    }
}

impl Drop for Interruption<'_> {
    fn drop(&mut self) {
        if let Some(receipt) = self.receipt.as_ref().filter(|path| path.exists()) {
            let (receipt, next) = (receipt.display(), &self.next);
            self.output
                .note(format!("What was done so far: {receipt}\n{next}"));
        }
    }
}

fn failure(failure: Failure) -> CliError {
    match failure {
        Failure::Receipt(error) => CliError::failed("write the receipt, so nothing was begun")
            .cause(&error)
            .fix("make room or name another directory (--state-dir DIR), then run it again"),
        Failure::Step {
            number,
            what,
            error,
            undone,
            kept,
            remaining,
            receipt_path,
        } => {
            let headline = format!("step {number} ({what}) failed");
            let shown = match remaining.is_empty() {
                true => CliError::failed(headline),
                false => CliError::partial(headline, &receipt_path),
            };
            let shown = shown.cause(&error);
            let shown = match &error {
                StepError::NotStarted { member, .. } => shown.fix(format!(
                    "look on {member}: systemctl status kubelet; crictl ps -a --name etcd; \
                     crictl logs ID"
                )),
                _ => shown,
            };
            let shown = match undone.is_empty() {
                true => shown,
                false => shown.detail(format!("taken back: step {}", list(&undone))),
            };
            match remaining.is_empty() {
                true => shown
                    .detail(match kept.is_empty() {
                        true if in_turn::has_applied() => "this plan has left nothing".to_owned(),
                        true => "everything is as before".to_owned(),
                        false => format!("the rest is as before; {}", kept.join(", ")),
                    })
                    .fix("correct the cause and run it again"),
                false => shown
                    .detail(format!("still in effect: step {}", list(&remaining)))
                    .fix("correct the cause and run it again: it continues from here"),
            }
        }
    }
}

pub(super) fn list(numbers: &[usize]) -> String {
    let texts: Vec<_> = numbers.iter().map(ToString::to_string).collect();
    texts.join(", ")
}
