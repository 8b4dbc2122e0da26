//! Progress output while a plan is applied: a line with the duration of each finished step, and a
//! progress indicator for the running one.

use std::cell::RefCell;
use std::collections::BTreeMap;

use etcdha_plan::{
    Action, Events, Outcome, Plan, Progress as StepProgress, ReceiptError, Step, StepError,
};

use crate::cli::output::{Output, Progress, Style, sanitize};

/// Shows events of the engine on stderr.
pub(in crate::cli) struct StepEvents<'a> {
    output: &'a Output,
    width: usize,
    running: RefCell<BTreeMap<usize, Progress>>,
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
        // The result of the final verification is shown in the report instead.
        let is_verification = matches!(step.action, Action::VerifyMembers(_));
        if let Outcome::Noted { text } = outcome
            && !is_verification
        {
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
