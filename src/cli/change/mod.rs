//! The common flow of commands that change something: show the plan, confirm, lock, apply, report.

mod events;
mod multi_plan;
mod plan;
mod result;
mod scope;
mod stale_plan;
mod state;

use std::path::{Path, PathBuf};

use etcdha_plan::{Applied, Context, Failure, Plan, Receipt, StepError, apply};
use etcdha_workflow::receipts::store::remove_temp_files;
pub(super) use events::StepEvents;
use jiff::Timestamp;
pub(super) use multi_plan::with_applied_plans;
pub(super) use plan::PlanReport;
pub(super) use result::{ChangeResult, nothing_to_do};
pub(super) use scope::{Scope, check_state_permissions, insecure_state_error};
pub(super) use stale_plan::{
    ensure_no_concurrent_change, fetch_remote_receipts, record_baseline, record_remote_baseline,
    reset_baseline, stale_plan_error,
};
pub(super) use state::{StateArgs, backups, dir_of_this_run, receipts};

use super::args::ChangeArgs;
use super::error::CliError;
use super::invocation::{arguments, ensure_same_cluster};
use super::output::{Consent, Output};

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
    /// The state directory, with receipts, backups and locks.
    pub(super) state: &'a Path,
    /// What is changed. Two runs with the same scope never interleave on this host.
    pub(super) scope: Scope,
}

impl Change<'_> {
    /// Shows the plan, asks for confirmation, and applies it.
    ///
    /// # Errors
    /// As [`Output::propose`]; a lock that another run holds; a step that failed.
    pub(super) async fn run(self, context: Context, output: &Output) -> Result<Changed, CliError> {
        ensure_same_cluster(self.scope.record())?;
        let report = PlanReport(&self.plan);
        if self.plan.is_empty() {
            if self.args.dry_run {
                output.emit(&report)?;
            } else {
                remove_temp_files(&receipts(self.state));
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
        // A blank line separates the plan from the progress output.
        output.note("");
        self.run_without_prompt(context, output).await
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
        mut context: Context,
        output: &Output,
    ) -> Result<Changed, CliError> {
        ensure_same_cluster(self.scope.record())?;
        if self.plan.is_empty() {
            return Ok(Changed::Nothing);
        }
        let _lock = self.scope.lock(self.state, &self.plan.command)?;
        ensure_no_concurrent_change(&context.hosts, self.state, &self.scope)?;
        context.backup_dir = backups(self.state);
        let directory = std::env::current_dir().unwrap_or_default();
        let mut receipt = Receipt::new(self.plan, arguments(), directory, Timestamp::now());
        self.scope.record_in(&mut receipt);
        let events = StepEvents::new(output, &receipt.plan);
        let directory = receipts(self.state);
        let flag = state::flag_for(self.state);
        let guard = InterruptGuard {
            output,
            receipt: Some(directory.join(receipt.file_name())),
            next: format!("Finish it: etcdha resume{flag}\nUndo it: etcdha undo{flag}"),
        };
        let headline = receipt.plan.headline.clone();
        let applied = apply(receipt, &directory, &mut context, &events).await;
        guard.disarm();
        let applied = applied.map_err(failure)?;
        multi_plan::record_applied(headline, &applied.receipt_path);
        Ok(Changed::Applied(applied))
    }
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

fn failure(failure: Failure) -> CliError {
    match failure {
        Failure::Receipt(error) => CliError::failed("write the receipt, so nothing was started")
            .cause(&error)
            .fix("free up space or name another directory (--state-dir DIR), then run it again"),
        Failure::Step {
            number,
            what,
            error,
            undone,
            kept,
            remaining,
            stuck,
            not_serving,
            receipt_path,
        } => {
            let headline = format!("step {number} ({what}) failed");
            let shown = if remaining.is_empty() {
                CliError::failed(headline)
            } else {
                CliError::partial(headline, &receipt_path)
            };
            let shown = shown.cause(&error);
            let shown = match &error {
                StepError::NotStarted { member, .. } => shown.fix(format!(
                    "look on {member}: systemctl status kubelet; crictl ps -a --name etcd; \
                     crictl logs ID"
                )),
                StepError::Pod { fixes, .. } => fixes.iter().fold(shown, CliError::fix),
                _ => shown,
            };
            let again = match &error {
                StepError::Pod { .. } => "run the command again",
                _ => "correct the cause and run it again",
            };
            let shown = if undone.is_empty() {
                shown
            } else {
                shown.detail(format!("undone: step {}", list(&undone)))
            };
            let down = not_serving.iter().map(ToString::to_string);
            let shown = down.fold(shown, CliError::detail);
            let is_down = not_serving.iter().any(|member| member.served_before);
            if remaining.is_empty() {
                shown
                    .detail(if kept.is_empty() {
                        if is_down {
                            "apart from that, everything is as before".to_owned()
                        } else if multi_plan::has_applied() {
                            "this plan has left nothing".to_owned()
                        } else {
                            "everything is as before".to_owned()
                        }
                    } else {
                        format!("the rest is as before; {}", kept.join(", "))
                    })
                    .fix(again)
            } else if !stuck.is_empty() {
                shown
                    .detail(format!("still in effect: step {}", list(&remaining)))
                    .fix(format!(
                        "when {} can be changed again: etcdha undo, or run this command again",
                        Vec::from_iter(stuck).join(", ")
                    ))
            } else {
                shown
                    .detail(format!("still in effect: step {}", list(&remaining)))
                    .fix(format!("{again}: it continues from here"))
            }
        }
    }
}

pub(super) fn list(numbers: &[usize]) -> String {
    let texts: Vec<_> = numbers.iter().map(ToString::to_string).collect();
    texts.join(", ")
}
