//! Decides which steps may start, and collects the reports of those that run in parallel.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::mpsc;

use etcdha_steps::{DependsOn, Outcome, Receipt, StepState};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::engine::Progress;
use crate::error::StepError;

/// Most steps that run at a time. Each has a thread.
const MAX_RUNNING: usize = 32;

/// Returns the pending steps of a phase whose dependencies are done.
pub(super) fn ready(receipt: &Receipt, phase: Range<usize>) -> Vec<usize> {
    let state = |index: usize| receipt.steps[index].state;
    let (mut ready, mut busy) = (Vec::new(), BTreeSet::new());
    let running = phase.clone().filter(|&it| state(it) == StepState::Started);
    let capacity = MAX_RUNNING.saturating_sub(running.count());
    for index in phase.filter(|&it| !state(it).is_done()) {
        let step = &receipt.plan.steps[index];
        let is_unblocked = match step.depends_on {
            DependsOn::Everything => busy.is_empty(),
            // Once it has started, all earlier steps are done.
            DependsOn::EarlierSteps if !busy.is_empty() => break,
            DependsOn::EarlierSteps | DependsOn::OwnHost => busy.insert(&step.on),
            DependsOn::Nothing => {
                busy.insert(&step.on);
                true
            }
        };
        ready.extend((is_unblocked && state(index) == StepState::Pending).then_some(index));
        if step.depends_on == DependsOn::Everything {
            break;
        }
    }
    ready.truncate(capacity);
    ready
}

/// News of a step that runs in parallel.
pub(super) enum Report {
    Progress(Progress),
    Finished(Result<Outcome, StepError>),
}

/// Sends the progress and the result of one step to the engine.
pub struct Reporter {
    index: usize,
    reports: UnboundedSender<(usize, Report)>,
    /// Sent on drop, so that the engine hears of a step whose thread panicked or never started.
    result: Option<Result<Outcome, StepError>>,
    _alive: mpsc::Sender<()>,
}

impl Reporter {
    pub(super) fn progress(&self, progress: Progress) {
        let _ = self.reports.send((self.index, Report::Progress(progress)));
    }

    pub(super) fn finish(mut self, result: Result<Outcome, StepError>) {
        self.result = Some(result);
    }

    /// Completes when the run has been cancelled.
    pub(super) async fn cancelled(&self) {
        self.reports.closed().await;
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        let lost = || {
            Err(StepError::Message(
                "its thread ended without a result".into(),
            ))
        };
        let result = self.result.take().unwrap_or_else(lost);
        let _ = self.reports.send((self.index, Report::Finished(result)));
    }
}

/// The steps that run in parallel. Dropping it cancels them, and waits until they have cleaned up.
pub(super) struct Running {
    count: usize,
    sender: UnboundedSender<(usize, Report)>,
    reports: UnboundedReceiver<(usize, Report)>,
    alive: Option<mpsc::Sender<()>>,
    all_ended: mpsc::Receiver<()>,
}

impl Running {
    pub(super) fn new() -> Self {
        let ((sender, reports), (alive, all_ended)) = (unbounded_channel(), mpsc::channel());
        Self {
            count: 0,
            sender,
            reports,
            alive: Some(alive),
            all_ended,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(super) fn add(&mut self, index: usize) -> Reporter {
        self.count += 1;
        Reporter {
            index,
            reports: self.sender.clone(),
            result: None,
            _alive: self.alive.clone().unwrap_or_else(|| mpsc::channel().0),
        }
    }

    /// Waits for reports and returns all that have arrived. The steps that they unblock then share
    /// one update of the receipt, which goes to every host.
    pub(super) async fn reports(&mut self) -> Vec<(usize, Report)> {
        let mut reports = Vec::new();
        self.reports.recv_many(&mut reports, usize::MAX).await;
        let is_result = |(_, report): &&(usize, Report)| matches!(report, Report::Finished(_));
        self.count -= reports.iter().filter(is_result).count();
        reports
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.reports.close();
        self.alive = None;
        // Nothing is ever sent: this returns when the last reporter is gone.
        let _ = self.all_ended.recv();
    }
}

#[cfg(test)]
mod tests {
    use etcdha_steps::{Action, Plan, Step, VerifyMembers};
    use jiff::Timestamp;

    use super::*;

    /// A host in capitals stands for a step that runs alone, `_` for an unordered one, and `|` for
    /// one that begins a group. States are done, started or pending.
    fn ready_steps(hosts: &str, states: &str) -> Vec<usize> {
        let steps = hosts.chars().map(|host| {
            let action = Action::VerifyMembers(VerifyMembers::of(1));
            let step = Step::new(host.to_lowercase().to_string(), action);
            if host.is_uppercase() {
                step
            } else if host == '_' {
                step.unordered()
            } else if host == '|' {
                step.beginning_group()
            } else {
                step.independent()
            }
        });
        let plan = Plan {
            steps: steps.collect(),
            ..Plan::default()
        };
        let mut receipt = Receipt::new(plan, Vec::new(), "/".into(), Timestamp::UNIX_EPOCH);
        for (record, state) in receipt.steps.iter_mut().zip(states.chars()) {
            record.state = match state {
                'd' => StepState::Done,
                's' => StepState::Started,
                _ => StepState::Pending,
            };
        }
        ready(&receipt, 0..receipt.steps.len())
    }

    #[test]
    fn a_step_waits_for_its_own_host_and_for_those_that_run_alone() {
        assert_eq!(ready_steps("ababCab", ""), [0, 1]);
        assert_eq!(ready_steps("ababCab", "sd"), [3], "b does not wait for a");
        assert_eq!(ready_steps("ababCab", "ddsd"), [0; 0]);
        assert_eq!(ready_steps("ababCab", "dddd"), [4]);
        assert_eq!(ready_steps("ababCab", "dddds"), [0; 0]);
        assert_eq!(ready_steps("ababCab", "ddddd"), [5, 6]);
        assert_eq!(ready_steps("AB", ""), [0]);
    }

    #[test]
    fn unordered_steps_wait_only_for_those_that_run_alone() {
        assert_eq!(ready_steps("A___B", ""), [0]);
        assert_eq!(ready_steps("A___B", "ds"), [2, 3]);
        assert_eq!(ready_steps("A___B", "dsdd"), [0; 0]);
        assert_eq!(ready_steps("A___B", "dddd"), [4]);
    }

    #[test]
    fn a_group_starts_together_when_the_previous_one_is_done() {
        assert_eq!(ready_steps("|ab|cd", ""), [0, 1, 2]);
        assert_eq!(ready_steps("|ab|cd", "dds"), [0; 0]);
        assert_eq!(ready_steps("|ab|cd", "ddd"), [3, 4, 5]);
    }

    #[test]
    fn a_limited_number_of_steps_runs_at_a_time() {
        let hosts = String::from_iter(('a'..='z').chain('0'..='9'));
        assert_eq!(ready_steps(&hosts, "").len(), MAX_RUNNING);
        assert_eq!(ready_steps(&hosts, &format!("d{}", "s".repeat(31))), [32]);
    }

    #[tokio::test]
    async fn a_step_that_ends_without_a_result_has_failed() {
        let mut running = Running::new();
        drop(running.add(7));
        let reports = running.reports().await;
        assert!(matches!(reports[..], [(7, Report::Finished(Err(_)))]));
        assert!(running.is_empty());
    }
}
