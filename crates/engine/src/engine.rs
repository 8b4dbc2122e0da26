//! Applies a plan in the order that its steps depend on each other, and rolls back when a step fails.
//!
//! A signal ends the run wherever it waits; the receipt then shows the step as started, and running
//! the command again finishes the job.
//!
//! Invariant: the engine decides nothing about etcd. It only maintains the order, the receipt and
//! the rollback rule: undo in reverse order, and stop at the first step that is irreversible or
//! fails to undo, because it depends on the steps before it. In a plan that rolls back per host, it
//! depends only on earlier steps of the same host, and the other hosts continue.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::ops::Range;
use std::path::PathBuf;

use etcdha_host::interrupt;
use etcdha_model::NodeName;
use etcdha_steps::{
    Action, DependsOn, Outcome, Receipt, Reversibility, RunResult, Step, StepRecord, StepState,
    Target,
};
use serde::{Deserialize, Serialize};

use super::journal::Journal;
use super::receipt_file::ReceiptError;
use super::schedule::{Report, Reporter, Running, ready};
use super::verify_rollback::NotServing;
use crate::error::StepError;

/// Executes single steps; [`super::Context`] is the implementation that accesses files and etcd.
pub trait Executor {
    /// Executes a step. Must be idempotent.
    fn execute(
        &mut self,
        step: &Step,
        progress: &dyn Fn(Progress),
    ) -> impl Future<Output = Result<Outcome, StepError>>;

    /// Starts a step that runs beside others. By default it runs to completion first.
    fn spawn(&mut self, step: &Step, reporter: Reporter) -> impl Future<Output = ()> {
        async move {
            let result = self.execute(step, &|it| reporter.progress(it)).await;
            reporter.finish(result);
        }
    }

    /// Undoes a step. Must be harmless if there is nothing to undo. For an irreversible step that
    /// started but did not succeed, this succeeds only if the step took no effect.
    fn undo(
        &mut self,
        step: &Step,
        outcome: &Outcome,
    ) -> impl Future<Output = Result<(), StepError>>;

    /// Returns the directories to which undone steps have moved data that clients may have written
    /// to.
    fn writes_set_aside(&self) -> Vec<(NodeName, PathBuf)> {
        Vec::new()
    }

    /// Waits for the members that were restarted by undoing the steps with these numbers, and
    /// returns those that don't serve.
    fn verify_rollback(
        &mut self,
        _receipt: &Receipt,
        _undone: &[usize],
        _events: &dyn Events,
    ) -> impl Future<Output = Vec<NotServing>> {
        async { Vec::new() }
    }
}

/// The progress of a running step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    /// Units done so far.
    pub done: u64,
    /// Total units; 0 if unknown.
    pub total: u64,
    /// What is happening.
    pub message: String,
}

impl Progress {
    /// Progress that has no amount.
    pub(crate) fn note(message: impl Into<String>) -> Self {
        Self {
            done: 0,
            total: 0,
            message: message.into(),
        }
    }
}

/// Receives progress events while a plan runs.
pub trait Events {
    /// A plan that was made during the run has this warning.
    fn late_warning(&self, _warning: &str) {}
    /// A phase with these steps begins.
    fn phase_started(&self, _title: &str, _steps: &[Step]) {}
    /// All steps of that phase have succeeded.
    fn phase_done(&self) {}
    /// A step has started.
    fn started(&self, index: usize, step: &Step);
    /// A step reports progress.
    fn progress(&self, index: usize, progress: Progress);
    /// A step has succeeded.
    fn done(&self, index: usize, step: &Step, outcome: &Outcome);
    /// A step has failed.
    fn failed(&self, index: usize, step: &Step, error: &StepError);
    /// A step is being undone.
    fn undoing(&self, index: usize, step: &Step);
    /// A step could not be undone, so the steps before it stay in effect.
    fn undo_failed(&self, index: usize, step: &Step, error: &StepError);
    /// A rollback waits for members, for at most this many seconds.
    fn awaiting_members(&self, _seconds: u64) {}
    /// The plan continues, although its receipt can no longer be written.
    fn receipt_failed(&self, _error: &ReceiptError) {}
}

/// A plan that was applied completely.
#[derive(Debug)]
pub struct Applied {
    /// Where the receipt is.
    pub receipt_path: PathBuf,
    /// The outcome of each step.
    pub outcomes: Vec<Outcome>,
}

/// A plan that could not be applied completely.
#[derive(Debug, thiserror::Error)]
#[expect(clippy::large_enum_variant, reason = "a run fails at most once")]
pub enum Failure {
    /// A step failed, and the plan was rolled back as far as possible.
    #[error("step {number} ({what}) failed")]
    Step {
        /// The step's number, from 1.
        number: usize,
        /// The step.
        what: String,
        /// Where it ran.
        on: Target,
        /// The cause.
        #[source]
        error: StepError,
        /// Numbers of the steps that were undone.
        undone: Vec<usize>,
        /// What the undone steps have left in place, such as new certificates.
        kept: Vec<&'static str>,
        /// Numbers of the steps that are still in effect or could not be undone.
        remaining: Vec<usize>,
        /// Those steps, as far as they still matter.
        remaining_steps: Vec<Step>,
        /// The directories to which the rollback has moved data that clients may have written to.
        writes_set_aside: Vec<(NodeName, PathBuf)>,
        /// Hosts that the rollback had to skip.
        stuck: BTreeSet<Target>,
        /// Members that don't serve after the rollback.
        not_serving: Vec<NotServing>,
        /// Where the receipt is.
        receipt_path: PathBuf,
    },
    /// The receipt could not be created, so no step was started.
    #[error("failed to write the receipt")]
    Receipt(#[from] ReceiptError),
}

/// The result of a rollback.
#[derive(Debug, Default)]
pub struct RolledBack {
    /// Numbers of the steps that were undone.
    pub undone: Vec<usize>,
    /// Numbers of those that are still in effect.
    pub remaining: Vec<usize>,
    /// Hosts that had to be skipped.
    pub stuck: BTreeSet<Target>,
    /// Members that don't serve afterwards.
    pub not_serving: Vec<NotServing>,
    /// Why the receipt could not be updated, if so.
    pub receipt_error: Option<ReceiptError>,
}

/// Applies the steps of a run's next phase, and returns their outcomes. Until their turn comes, the
/// receipt shows `later` as the steps of the remaining phases.
///
/// # Errors
/// [`Failure`], which tells what was undone and what remains. Earlier phases always remain, and
/// the run has ended.
pub async fn apply_phase(
    journal: &mut Journal,
    steps: Vec<Step>,
    later: Vec<Step>,
    executor: &mut impl Executor,
    events: &dyn Events,
) -> Result<Vec<Outcome>, Failure> {
    let phase = journal.begin_phase(steps, later);
    if let Err((index, error)) = execute_phase(journal, phase.clone(), executor, events).await {
        return Err(fail_and_roll_back(journal, index, error, executor, events).await);
    }
    let records = journal.receipt.steps[phase].iter();
    Ok(records.map(|record| record.outcome.clone()).collect())
}

/// After a signal, waits to be dropped. A cancelled call looks like a failure, but must not be
/// recorded as one, nor start a rollback.
pub async fn stop_if_interrupted() {
    if interrupt::is_requested() {
        std::future::pending::<()>().await;
    }
}

/// Starts each step as soon as those that it depends on are done. After a failure, it starts no
/// more, waits for the running ones, and returns the failure that comes first in the plan.
async fn execute_phase(
    journal: &mut Journal,
    phase: Range<usize>,
    executor: &mut impl Executor,
    events: &dyn Events,
) -> Result<(), (usize, StepError)> {
    let (mut running, mut failures) = (Running::new(), BTreeMap::new());
    loop {
        stop_if_interrupted().await;
        let mut next = ready(&journal.receipt, phase.clone());
        next.retain(|_| failures.is_empty());
        if let Err(error) = mark_started(journal, &next, events) {
            failures.insert(next[0], error);
            next.clear();
        }
        let steps = &journal.receipt.plan.steps;
        for &index in &next {
            events.started(index, &steps[index]);
        }
        let reports = match (&next[..], running.is_empty()) {
            ([], true) => return failures.pop_first().map_or(Ok(()), Err),
            (&[index], true) if steps[index].depends_on == DependsOn::Everything => {
                let progress = |progress| events.progress(index, progress);
                let result = executor.execute(&steps[index], &progress).await;
                vec![(index, Report::Finished(result))]
            }
            _ => {
                for &index in &next {
                    executor.spawn(&steps[index], running.add(index)).await;
                }
                running.reports().await
            }
        };
        let (mut done, mut failed) = (Vec::new(), Vec::new());
        for (index, report) in reports {
            match report {
                Report::Progress(progress) => events.progress(index, progress),
                Report::Finished(Ok(outcome)) => {
                    journal.receipt.steps[index].outcome = outcome;
                    done.push(index);
                }
                Report::Finished(Err(error)) => failed.push((index, error)),
            }
        }
        failures.extend(mark_done(journal, &done, events).err());
        for (index, error) in failed {
            stop_if_interrupted().await;
            journal.set_error(index, error_chain(&error));
            journal.mark_best_effort(index, StepState::Failed);
            events.failed(index, &journal.receipt.plan.steps[index], &error);
            failures.insert(index, error);
        }
    }
}

fn mark_started(
    journal: &mut Journal,
    indices: &[usize],
    events: &dyn Events,
) -> Result<(), StepError> {
    if indices.is_empty() {
        return Ok(());
    }
    let marked = journal.mark_all(indices, StepState::Started);
    let marked = marked.or_else(|error| continue_without_receipt(journal, error, events));
    marked.inspect_err(|_| {
        for &index in indices {
            journal.receipt.steps[index] = StepRecord::default();
        }
    })
}

/// Steps that end together share one update of the receipt. If that fails, so does the first of them.
fn mark_done(
    journal: &mut Journal,
    indices: &[usize],
    events: &dyn Events,
) -> Result<(), (usize, StepError)> {
    let Some(&first) = indices.first() else {
        return Ok(());
    };
    let marked = journal.mark_all(indices, StepState::Done);
    let marked = marked.or_else(|error| continue_without_receipt(journal, error, events));
    let Receipt { plan, steps, .. } = &journal.receipt;
    for &index in indices {
        match &marked {
            Err(error) if index == first => events.failed(index, &plan.steps[index], error),
            _ => events.done(index, &plan.steps[index], &steps[index].outcome),
        }
    }
    marked.map_err(|error| (first, error))
}

/// Decides whether to continue without a receipt. After an irreversible step, finishing is safer
/// than stopping half-way: two voters are worse than one or three.
fn continue_without_receipt(
    journal: &Journal,
    error: ReceiptError,
    events: &dyn Events,
) -> Result<(), StepError> {
    let mut steps = journal
        .receipt
        .steps
        .iter()
        .zip(&journal.receipt.plan.steps);
    let is_past_irreversible = steps.any(|(record, step)| {
        record.state == StepState::Done
            && matches!(step.action.reversibility(), Reversibility::Irreversible(_))
    });
    if !is_past_irreversible {
        return Err(error.into());
    }
    events.receipt_failed(&error);
    Ok(())
}

/// Rolls back after a failed step, and builds the failure report.
async fn fail_and_roll_back(
    journal: &mut Journal,
    failed: usize,
    error: StepError,
    executor: &mut impl Executor,
    events: &dyn Events,
) -> Failure {
    let step = journal.receipt.plan.steps[failed].clone();
    let mut stuck = BTreeSet::new();
    let start = journal.receipt.phase_of(failed).start;
    let undone = undo_steps(journal, start, &mut stuck, executor, events).await;
    let remaining = journal.receipt.in_effect();
    journal.end(if remaining.is_empty() {
        RunResult::FailedUndone
    } else {
        RunResult::FailedPartlyApplied
    });
    let not_serving = executor
        .verify_rollback(&journal.receipt, &undone, events)
        .await;
    Failure::Step {
        number: failed + 1,
        on: step.on.clone(),
        what: step.action.to_string(),
        error,
        kept: kept(&journal.receipt, &undone),
        undone,
        remaining_steps: without_ended_drains(&journal.receipt, &remaining),
        remaining,
        writes_set_aside: executor.writes_set_aside(),
        stuck,
        not_serving,
        receipt_path: journal.path.clone(),
    }
}

/// Rolls back the steps in an earlier run's receipt, but none before the step `end`: the current
/// state depends on those. Steps on the hosts in `stuck` are skipped, too.
pub async fn roll_back(
    mut journal: Journal,
    end: usize,
    mut stuck: BTreeSet<Target>,
    executor: &mut impl Executor,
    events: &dyn Events,
) -> RolledBack {
    let undone = undo_steps(&mut journal, end, &mut stuck, executor, events).await;
    let remaining = journal.receipt.in_effect();
    journal.end(if remaining.is_empty() {
        RunResult::Undone
    } else {
        RunResult::PartlyUndone
    });
    let not_serving = executor
        .verify_rollback(&journal.receipt, &undone, events)
        .await;
    RolledBack {
        undone,
        remaining,
        stuck,
        not_serving,
        receipt_error: journal.write_error,
    }
}

/// Undoes started steps in reverse order, until one is irreversible or fails to undo. If the plan
/// allows it, the host of such a step is added to `stuck` and the others continue.
async fn undo_steps(
    journal: &mut Journal,
    end: usize,
    stuck: &mut BTreeSet<Target>,
    executor: &mut impl Executor,
    events: &dyn Events,
) -> Vec<usize> {
    let mut undone = Vec::new();
    let per_host = journal.receipt.rolls_back_per_host();
    for index in (end..journal.receipt.steps.len()).rev() {
        let record = journal.receipt.steps[index].clone();
        if !record.state.has_begun() {
            continue;
        }
        stop_if_interrupted().await;
        let step = journal.receipt.plan.steps[index].clone();
        // An irreversible step may have taken effect although it failed, because a response can be
        // lost. The executor finds out.
        let is_reversible = match step.action.reversibility() {
            Reversibility::NotNeeded => continue,
            Reversibility::Irreversible(_) if record.state == StepState::Done => break,
            Reversibility::Irreversible(_) => false,
            Reversibility::Exact | Reversibility::BestEffort(_) | Reversibility::Leaves(_) => true,
        };
        match step.host() {
            Some(host) if stuck.contains(&host) && is_reversible => continue,
            // Nothing on the hosts depends on the operator's own files.
            None if stuck.iter().any(|host| *host != Target::Operator) && is_reversible => break,
            _ => {}
        }
        if is_reversible {
            events.undoing(index, &step);
        }
        let result = executor.undo(&step, &record.outcome).await;
        if result.is_err() {
            stop_if_interrupted().await;
        }
        match result {
            Ok(()) if is_reversible => {
                journal.mark_best_effort(index, StepState::Undone);
                undone.push(index + 1);
            }
            Ok(()) => journal.mark_best_effort(index, StepState::Undone),
            Err(error) => {
                events.undo_failed(index, &step, &error);
                let state = if is_reversible {
                    record.state
                } else {
                    StepState::Started
                };
                journal.mark_undo_failed(index, state, &error_chain(&error));
                let Some(host) = step.host().filter(|_| per_host && is_reversible) else {
                    break;
                };
                stuck.insert(host);
            }
        }
    }
    undone
}

/// Returns the steps with these numbers, except for the drains that a later step has ended.
fn without_ended_drains(receipt: &Receipt, numbers: &[usize]) -> Vec<Step> {
    let steps = &receipt.plan.steps;
    let ends = |drain: &Step, later: &Step| match (&drain.action, &later.action) {
        (Action::SetDrained(it), Action::SetDrained(end)) => {
            drain.on == later.on && it.server == end.server && !end.is_drained
        }
        (Action::DrainNode(it), Action::UncordonNode(end)) => it.name == end.name,
        _ => false,
    };
    let is_ended = |number: usize| {
        let mut later = steps.iter().zip(&receipt.steps).skip(number);
        later
            .any(|(step, record)| record.state == StepState::Done && ends(&steps[number - 1], step))
    };
    let lasting = Vec::from_iter(numbers.iter().copied().filter(|it| !is_ended(*it)));
    receipt.plan.numbered(&lasting)
}

/// Returns what the undone steps have left in place.
fn kept(receipt: &Receipt, undone: &[usize]) -> Vec<&'static str> {
    let of_step = |number: &usize| {
        let action = &receipt.plan.steps[number - 1].action;
        match (action.reversibility(), action) {
            (Reversibility::Leaves(what), _)
            | (Reversibility::BestEffort(what), Action::RemoveDir(_)) => Some(what),
            _ => None,
        }
    };
    let mut kept: Vec<_> = undone.iter().rev().filter_map(of_step).collect();
    kept.dedup();
    kept
}

/// Formats an error and its sources on one line.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(inner) = source {
        text.push_str(": ");
        text.push_str(&inner.to_string());
        source = inner.source();
    }
    text
}

#[cfg(test)]
mod tests;
