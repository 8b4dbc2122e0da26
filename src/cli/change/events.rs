//! Progress output while a plan is applied: a line with the duration of each finished step or phase,
//! and a progress indicator for the running one.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use etcdha_engine::{Events, Progress as StepProgress, ReceiptError, StepError};
use etcdha_steps::{Action, Outcome, Plan, Step};

use super::Detail;
use super::effects::{hosts_of, some_names};
use crate::cli::output::{Output, Progress, Style, sanitize};

/// Shows events of the engine on stderr.
pub(in crate::cli) struct StepEvents<'a> {
    output: &'a Output,
    width: usize,
    running: RefCell<BTreeMap<usize, Progress>>,
    /// The warnings that the operator has seen, in the plan or since.
    shown_warnings: RefCell<BTreeSet<String>>,
}

impl<'a> StepEvents<'a> {
    pub(in crate::cli) fn new(output: &'a Output, plan: &Plan) -> Self {
        let widths = plan
            .steps
            .iter()
            .map(|step| step.action.to_string().chars().count());
        Self {
            output,
            width: widths.max().unwrap_or(0),
            running: RefCell::default(),
            shown_warnings: RefCell::new(plan.warnings().cloned().collect()),
        }
    }

    fn label(&self, index: usize, step: &Step) -> String {
        // The subject and names of a signing request are untrusted text.
        let what = step.action.to_string();
        let what = sanitize(&what);
        format!(
            "{:>2}  {what:<width$}  {}",
            index + 1,
            step.on,
            width = self.width
        )
    }
}

impl Events for StepEvents<'_> {
    fn late_warning(&self, warning: &str) {
        if self.shown_warnings.borrow_mut().insert(warning.to_owned()) {
            self.output.warn(sanitize(warning));
        }
    }

    fn started(&self, index: usize, step: &Step) {
        let (mut running, label) = (self.running.borrow_mut(), self.label(index, step));
        let progress = match running.values().next() {
            Some(first) => {
                first.message(format!("and {} more", running.len()));
                first.concurrent(&label)
            }
            None => self.output.progress(label),
        };
        running.insert(index, progress);
    }

    fn progress(&self, index: usize, progress: StepProgress) {
        let running = self.running.borrow();
        let Some(bar) = running.get(&index) else {
            return;
        };
        if progress.total > 0 {
            bar.length(progress.total);
            bar.position(progress.done.min(progress.total));
        }
        bar.message(progress.message);
    }

    fn done(&self, index: usize, step: &Step, outcome: &Outcome) {
        if let Some(progress) = self.running.borrow_mut().remove(&index) {
            progress.done();
        }
        if let Some(text) = remark(step, outcome) {
            self.output.note(format!("    {text}"));
        }
    }

    fn failed(&self, index: usize, _step: &Step, _error: &StepError) {
        if let Some(progress) = self.running.borrow_mut().remove(&index) {
            progress.failed();
        }
    }

    fn undoing(&self, index: usize, step: &Step) {
        self.output.note(format!(
            "{} {}",
            Style::Warn.paint("↶"),
            self.label(index, step)
        ));
    }

    fn undo_failed(&self, index: usize, step: &Step, error: &StepError) {
        let label = self.label(index, step);
        self.output
            .warn(format!("{label} could not be undone: {error}"));
    }

    fn awaiting_members(&self, seconds: u64) {
        self.output.note(format!(
            "Waiting up to {seconds} s for the members to serve again."
        ));
    }

    fn receipt_failed(&self, error: &ReceiptError) {
        self.output.warn(format!(
            "the receipt of this run can't be written any more, and does not say how it ends: {error}"
        ));
    }
}

/// What a finished step has to tell. The result of a verification is shown in the report instead.
fn remark<'a>(step: &Step, outcome: &'a Outcome) -> Option<&'a str> {
    match outcome {
        Outcome::Noted { text } if !matches!(step.action, Action::VerifyMembers(_)) => Some(text),
        _ => None,
    }
}

/// Returns the progress output for a plan.
pub(in crate::cli) fn events_of_phases<'a>(
    output: &'a Output,
    plan: &Plan,
    detail: Detail,
) -> Box<dyn Events + 'a> {
    let steps = StepEvents::new(output, plan);
    match detail {
        Detail::Steps => Box::new(steps),
        Detail::Phases => Box::new(PhaseEvents {
            steps,
            phase: RefCell::default(),
        }),
    }
}

/// Shows one line for each phase. On a terminal, that line names a step that is running.
struct PhaseEvents<'a> {
    /// Shows a rollback, where every step matters.
    steps: StepEvents<'a>,
    phase: RefCell<Option<RunningPhase>>,
}

struct RunningPhase {
    progress: Progress,
    /// The descriptions of its running steps, by index.
    running: BTreeMap<usize, String>,
    /// What its finished steps have to tell. It is printed below the phase's line.
    remarks: Vec<String>,
}

impl RunningPhase {
    fn show_first_step(&self) {
        let first = self.running.values().next();
        self.progress.message(first.cloned().unwrap_or_default());
    }
}

impl PhaseEvents<'_> {
    fn end_phase(&self, end: fn(Progress)) {
        let Some(phase) = self.phase.take() else {
            return;
        };
        end(phase.progress);
        for remark in phase.remarks {
            self.steps.output.note(format!("    {remark}"));
        }
    }
}

impl Events for PhaseEvents<'_> {
    fn late_warning(&self, warning: &str) {
        self.steps.late_warning(warning);
    }

    fn phase_started(&self, title: &str, steps: &[Step]) {
        let label = match &hosts_of(steps)[..] {
            [] => title.to_owned(),
            hosts => format!("{title} ({})", some_names(hosts)),
        };
        self.phase.replace(Some(RunningPhase {
            progress: self.steps.output.progress(label),
            running: BTreeMap::new(),
            remarks: Vec::new(),
        }));
    }

    fn phase_done(&self) {
        self.end_phase(Progress::done);
    }

    fn started(&self, index: usize, step: &Step) {
        if let Some(phase) = self.phase.borrow_mut().as_mut() {
            let description = format!("{}: {}", step.on, step.action);
            phase.running.insert(index, description);
            phase.show_first_step();
        }
    }

    fn progress(&self, index: usize, progress: StepProgress) {
        if let Some(phase) = self.phase.borrow().as_ref()
            && let Some((first, description)) = phase.running.first_key_value()
            && *first == index
        {
            let message = format!("{description}: {}", progress.message);
            phase.progress.message(message);
        }
    }

    fn done(&self, index: usize, step: &Step, outcome: &Outcome) {
        let remark = remark(step, outcome).map(|text| format!("{}: {text}", step.on));
        if let Some(phase) = self.phase.borrow_mut().as_mut() {
            phase.running.remove(&index);
            // The phase goes on only when the operator has done what these steps ask for.
            match (&step.action, remark) {
                (Action::StopService(_) | Action::StartService(_), Some(instruction)) => {
                    phase.progress.note(&format!("    {instruction}"));
                }
                (_, remark) => phase.remarks.extend(remark),
            }
            phase.show_first_step();
        } else if let Some(remark) = remark {
            // A step of another host has failed, and ended the phase's line.
            self.steps.output.note(format!("    {remark}"));
        }
    }

    fn failed(&self, _index: usize, _step: &Step, _error: &StepError) {
        self.end_phase(Progress::failed);
    }

    fn undoing(&self, index: usize, step: &Step) {
        self.end_phase(Progress::failed);
        self.steps.undoing(index, step);
    }

    fn undo_failed(&self, index: usize, step: &Step, error: &StepError) {
        self.steps.undo_failed(index, step, error);
    }

    fn awaiting_members(&self, seconds: u64) {
        self.steps.awaiting_members(seconds);
    }

    fn receipt_failed(&self, error: &ReceiptError) {
        self.steps.receipt_failed(error);
    }
}
