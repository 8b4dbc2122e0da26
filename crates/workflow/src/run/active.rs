//! A run that holds its locks and applies its phases.

use std::path::{Path, PathBuf};

use etcdha_engine::{Context, Events, Failure, Journal, apply_phase};
use etcdha_host::lock::RunLock;
use etcdha_host::locked;
use etcdha_host::machine;
use etcdha_steps::{Outcome, Plan, Receipt, Request, RunResult, Step};
use jiff::Timestamp;

use super::{Run, RunError, Scope};
use crate::ObserveError;
use crate::receipts::store;

/// A run between its first and its last change. If it is dropped, its receipt stays unfinished.
pub struct ActiveRun<'a> {
    run: &'a Run,
    journal: Journal,
    /// The headlines of the phases that are done.
    done: Vec<String>,
    _locks: Vec<RunLock>,
}

impl Run {
    /// Takes the locks and writes the receipt. `plan` has the steps of all phases. `targets` are the
    /// members that the request was resolved to, if they are not simply those that it names.
    ///
    /// # Errors
    /// As [`Run::lock_unchanged`]; another run is unfinished; the receipt can't be written.
    pub fn begin(
        &self,
        scope: &Scope,
        plan: Plan,
        targets: Option<Vec<String>>,
    ) -> Result<ActiveRun<'_>, RunError> {
        let locks = self.lock_unchanged(scope, &plan.command)?;
        if let Some(unfinished) = self.blocker(scope, &plan) {
            let mut unfinished = Box::new(unfinished.clone());
            unfinished.is_running = false;
            return Err(RunError::Unfinished(unfinished));
        }
        let spec = self.declared.get().map(|it| &it.spec);
        let copies = store::copies(&self.hosts(), spec, &plan);
        let is_repair = self.is_repair(&plan);
        let directory = std::env::current_dir().unwrap_or_default();
        let arguments = self.invocation.arguments.clone();
        let mut receipt = Receipt::new(plan, arguments, directory, Timestamp::now());
        // With the locks held, no other run of this cluster can add a receipt.
        let earlier = store::names(&self.hosts(), &self.receipts());
        receipt.order_after(earlier.iter().map(String::as_str));
        receipt.machine = Some(machine::name()).filter(|name| !name.is_empty());
        receipt.user = machine::user();
        receipt.request = Some(Request {
            targets: targets.unwrap_or_else(|| self.named_members()),
            ..self.invocation.request.clone()
        });
        receipt.is_repair = is_repair;
        receipt.is_by_doctor = self.invocation.is_repair;
        receipt.ending = std::mem::take(&mut locked(&self.ending));
        scope.record_in(&mut receipt);
        locked(&self.baseline).ignore(receipt.file_name());
        let journal = Journal::begin(receipt, &self.receipts(), copies);
        Ok(ActiveRun {
            run: self,
            journal: journal.map_err(|error| Box::new(Failure::Receipt(error)))?,
            done: Vec::new(),
            _locks: locks,
        })
    }
}

impl ActiveRun<'_> {
    /// Where the receipt is.
    pub fn receipt(&self) -> &Path {
        self.journal.path()
    }

    /// Applies the next phase, and returns the outcome of each step. The receipt shows `later` as
    /// still to come.
    ///
    /// # Errors
    /// A step failed. Its phase was rolled back as far as possible, and earlier ones stay.
    pub async fn apply(
        &mut self,
        phase: Plan,
        later: Vec<Step>,
        mut context: Context,
        events: &dyn Events,
    ) -> Result<Vec<Outcome>, RunError> {
        context.backup_dir = self.run.backups();
        self.run.remember_new_cas(&phase);
        self.run.follow_edit_of_file(&phase);
        let is_change = !phase.is_empty();
        if is_change {
            events.phase_started(phase.phase_title(), &phase.steps);
        }
        let applied = apply_phase(&mut self.journal, phase.steps, later, &mut context, events);
        let outcomes = applied.await.map_err(Box::new)?;
        if is_change {
            events.phase_done();
            self.done.push(phase.headline);
        }
        Ok(outcomes)
    }

    /// Awaits the planning of the next phase, and ends the run if that fails.
    ///
    /// # Errors
    /// Why it has failed.
    pub async fn plan_next<T>(
        self,
        planning: impl Future<Output = Result<T, ObserveError>>,
    ) -> Result<(Self, T), RunError> {
        match planning.await {
            Ok(planned) => Ok((self, planned)),
            Err(error) => {
                etcdha_engine::stop_if_interrupted().await;
                Err(self.stop(error))
            }
        }
    }

    /// Ends the run because its next phase can't be planned.
    pub fn stop(mut self, cause: ObserveError) -> RunError {
        if self.done.is_empty() {
            self.journal.end(RunResult::FailedUndone);
            return cause.into();
        }
        self.journal.end(RunResult::FailedPartlyApplied);
        RunError::Stopped {
            receipt: self.receipt().to_owned(),
            done: self.done,
            cause,
        }
    }

    /// Ends the run after its last phase, and returns the path of its receipt.
    pub fn finish(mut self, events: &dyn Events) -> PathBuf {
        if let Some(error) = self.journal.end(RunResult::Done) {
            events.receipt_failed(error);
        }
        self.receipt().to_owned()
    }
}
