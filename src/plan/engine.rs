//! Applies a plan step by step, and takes steps back when one fails.
//!
//! A signal ends the run wherever it waits; the receipt then shows the step as started, and running
//! the command again finishes the job.
//!
//! Invariant: the engine decides nothing about etcd. It keeps the order, the receipt and the rule
//! of going back: reverse order, down to the first step that has no way back or could not be taken
//! back. What came before such a step is what it stands on.

use std::future::Future;
use std::path::{Path, PathBuf};

use super::journal::Journal;
use super::receipt::{Receipt, ReceiptError, StepRecord, StepState};
use super::step::{Outcome, Step, StepError, Undo};

/// Carries out single steps; [`super::World`] is the one that reaches files and etcd.
pub trait Performer {
    /// Does the step. Must be harmless where the step was done before.
    fn perform(
        &mut self,
        step: &Step,
        progress: &dyn Fn(Progress),
    ) -> impl Future<Output = Result<Outcome, StepError>>;

    /// Does steps of different hosts that need not wait for each other, each to its end. The results are in their order.
    fn perform_all(
        &mut self,
        steps: &[Step],
    ) -> impl Future<Output = Vec<Result<Outcome, StepError>>> {
        async move {
            let mut results = Vec::new();
            for step in steps {
                results.push(self.perform(step, &drop).await);
            }
            results
        }
    }

    /// Directories of hosts where others look for receipts of this run.
    fn receipts_of_hosts(&self) -> Vec<PathBuf> {
        Vec::new()
    }

    /// Takes the step back. Must be harmless where there is nothing to take back. For a step without
    /// a way back that was begun and did not end well: succeeds only where it took no effect.
    fn undo(
        &mut self,
        step: &Step,
        outcome: &Outcome,
    ) -> impl Future<Output = Result<(), StepError>>;
}

/// How far a waiting step has come.
#[derive(Clone, Debug, PartialEq)]
pub struct Progress {
    /// Units done so far.
    pub done: u64,
    /// Units in all; 0 where that is not known.
    pub total: u64,
    /// What is happening.
    pub message: String,
}

/// Who wants to know how it goes.
pub trait Events {
    /// A step begins.
    fn started(&self, index: usize, step: &Step);
    /// A step goes on.
    fn progress(&self, index: usize, progress: Progress);
    /// A step has ended well.
    fn done(&self, index: usize, step: &Step, outcome: &Outcome);
    /// A step has failed.
    fn failed(&self, index: usize, step: &Step, error: &StepError);
    /// A step is being taken back.
    fn undoing(&self, index: usize, step: &Step);
    /// A step could not be taken back, so those before it stay.
    fn undo_failed(&self, index: usize, step: &Step, error: &StepError);
    /// The plan goes on, although its receipt can't be written any more.
    fn unrecorded(&self, _error: &ReceiptError) {}
}

/// A plan that was applied to its end.
#[derive(Debug)]
pub struct Applied {
    /// Where the receipt is.
    pub receipt_path: PathBuf,
    /// What each step left behind.
    pub outcomes: Vec<Outcome>,
}

/// A plan that was not.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// A step failed; what could be taken back was.
    #[error("step {number} ({what}) failed")]
    Step {
        /// The step's number, from 1.
        number: usize,
        /// The step.
        what: String,
        /// Why.
        #[source]
        error: StepError,
        /// Numbers of the steps that were taken back.
        undone: Vec<usize>,
        /// What stays although the steps were taken back, such as new certificates.
        kept: Vec<&'static str>,
        /// Numbers of steps that remain done, or could not be taken back.
        remaining: Vec<usize>,
        /// Where the receipt is.
        receipt_path: PathBuf,
    },
    /// There was no room for the receipt, so nothing was begun.
    #[error("failed to write the receipt")]
    Receipt(#[from] ReceiptError),
}

/// What going back came to.
#[derive(Debug, Default)]
pub struct RolledBack {
    /// Numbers of the steps that were taken back.
    pub undone: Vec<usize>,
    /// Numbers of those that are still in effect.
    pub remaining: Vec<usize>,
    /// Why the receipt does not say so.
    pub unrecorded: Option<ReceiptError>,
}

/// Applies the receipt's plan.
///
/// # Errors
/// [`Failure`], which tells what was taken back and what remains.
pub async fn apply(
    receipt: Receipt,
    receipts: &Path,
    performer: &mut impl Performer,
    events: &dyn Events,
) -> Result<Applied, Failure> {
    let mut journal = Journal::begin(receipt, receipts, performer.receipts_of_hosts())?;
    let (plan, mut first) = (journal.receipt.plan.clone(), 0);
    while first < plan.steps.len() {
        let steps = plan.round(first);
        if let Err((index, error)) = round(&mut journal, first, steps, performer, events).await {
            return Err(give_up(journal, index, error, performer, events).await);
        }
        first += steps.len();
    }
    journal.end("done");
    if let Some(error) = &journal.unwritten {
        events.unrecorded(error);
    }
    let records = journal.receipt.steps.iter();
    let outcomes = records.map(|record| record.outcome.clone()).collect();
    Ok(Applied {
        receipt_path: journal.path,
        outcomes,
    })
}

/// Does steps at once, and records what came of each. Returns the first that failed.
async fn round(
    journal: &mut Journal,
    first: usize,
    steps: &[Step],
    performer: &mut impl Performer,
    events: &dyn Events,
) -> Result<(), (usize, StepError)> {
    let indices = first..first + steps.len();
    if let Err(error) = journal.mark_all(indices.clone(), StepState::Started)
        && let Err(error) = go_on_unrecorded(journal, error, events)
    {
        journal.receipt.steps[indices].fill(StepRecord::default());
        return Err((first, error));
    }
    for (index, step) in indices.clone().zip(steps) {
        events.started(index, step);
    }
    let report = |progress| events.progress(first, progress);
    let results = match steps {
        [step] => vec![performer.perform(step, &report).await],
        _ => performer.perform_all(steps).await,
    };
    let mut ended = Ok(());
    for ((index, step), result) in indices.zip(steps).zip(results) {
        match record(journal, index, result, events) {
            Ok(()) => events.done(index, step, &journal.receipt.steps[index].outcome),
            Err(error) => {
                events.failed(index, step, &error);
                ended = ended.and(Err((index, error)));
            }
        }
    }
    ended
}

fn record(
    journal: &mut Journal,
    index: usize,
    result: Result<Outcome, StepError>,
    events: &dyn Events,
) -> Result<(), StepError> {
    journal.receipt.steps[index].outcome = result.inspect_err(|error| {
        journal.set_error(index, chain(error));
        journal.note(index, StepState::Failed);
    })?;
    journal
        .mark(index, StepState::Done)
        .or_else(|error| go_on_unrecorded(journal, error, events))
}

/// Behind a step that has no way back, an end is safer than a stop half-way: two voters are worse
/// than one, and than three.
fn go_on_unrecorded(
    journal: &Journal,
    error: ReceiptError,
    events: &dyn Events,
) -> Result<(), StepError> {
    let mut steps = journal
        .receipt
        .steps
        .iter()
        .zip(&journal.receipt.plan.steps);
    let is_behind = steps.any(|(record, step)| {
        record.state == StepState::Done && matches!(step.action.undo(), Undo::None(_))
    });
    if !is_behind {
        return Err(error.into());
    }
    events.unrecorded(&error);
    Ok(())
}

/// Goes back from where the plan came to, and tells of it.
async fn give_up(
    mut journal: Journal,
    failed: usize,
    error: StepError,
    performer: &mut impl Performer,
    events: &dyn Events,
) -> Failure {
    let step = journal.receipt.plan.steps[failed].clone();
    let undone = go_back(&mut journal, 0, performer, events).await;
    let remaining = journal.receipt.in_effect();
    journal.end(match remaining.is_empty() {
        true => "failed, undone",
        false => "failed, partly applied",
    });
    Failure::Step {
        number: failed + 1,
        what: step.action.to_string(),
        error,
        kept: kept(&journal.receipt, &undone),
        undone,
        remaining,
        receipt_path: journal.path,
    }
}

/// Takes back what an earlier run's receipt says was done, but nothing before the step `end`: what is
/// there by now relies on that.
pub async fn roll_back(
    receipt: Receipt,
    path: PathBuf,
    end: usize,
    performer: &mut impl Performer,
    events: &dyn Events,
) -> RolledBack {
    let mut journal = Journal::reopen(receipt, path, performer.receipts_of_hosts());
    let undone = go_back(&mut journal, end, performer, events).await;
    let remaining = journal.receipt.in_effect();
    journal.end(match remaining.is_empty() {
        true => "undone",
        false => "partly undone",
    });
    RolledBack {
        undone,
        remaining,
        unrecorded: journal.unwritten,
    }
}

/// Undoes begun steps in reverse, down to the first that has no way back or can't be taken back.
async fn go_back(
    journal: &mut Journal,
    end: usize,
    performer: &mut impl Performer,
    events: &dyn Events,
) -> Vec<usize> {
    let mut undone = Vec::new();
    for index in (end..journal.receipt.steps.len()).rev() {
        let record = journal.receipt.steps[index].clone();
        if !record.state.has_begun() {
            continue;
        }
        let step = journal.receipt.plan.steps[index].clone();
        // A step without a way back may have taken effect though it did not end well: an answer can be
        // lost on its way. The performer tells.
        let has_way_back = match step.action.undo() {
            Undo::Nothing => continue,
            Undo::None(_) if record.state == StepState::Done => break,
            Undo::None(_) => false,
            Undo::Exact | Undo::BestEffort(_) => true,
        };
        if has_way_back {
            events.undoing(index, &step);
        }
        match performer.undo(&step, &record.outcome).await {
            Ok(()) if has_way_back => {
                journal.note(index, StepState::Undone);
                undone.push(index + 1);
            }
            Ok(()) => journal.note(index, StepState::Undone),
            Err(error) => {
                events.undo_failed(index, &step, &error);
                let state = match has_way_back {
                    true => record.state,
                    false => StepState::Started,
                };
                journal.stays(index, state, &chain(&error));
                break;
            }
        }
    }
    undone
}

/// What the steps that were taken back have left behind all the same.
fn kept(receipt: &Receipt, undone: &[usize]) -> Vec<&'static str> {
    let of_step = |number: &usize| match receipt.plan.steps[number - 1].action.undo() {
        Undo::BestEffort(what) if what.ends_with("kept") || what.contains(" stays ") => Some(what),
        _ => None,
    };
    let mut kept: Vec<_> = undone.iter().rev().filter_map(of_step).collect();
    kept.dedup();
    kept
}

/// An error and everything below it in one line.
pub(super) fn chain(error: &dyn std::error::Error) -> String {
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
#[path = "engine_tests.rs"]
mod tests;
