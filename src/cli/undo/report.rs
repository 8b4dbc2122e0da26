//! Renders what `undo` is about to do.

use etcdha_model::counted;
use etcdha_workflow::receipts::rollback::{Rollback, UndoStatus, undo_statuses, undo_text};
use etcdha_workflow::receipts::store::FoundReceipt;
use serde::Serialize;

use crate::cli::output::json::v1;
use crate::cli::output::{Page, Report, Style, Table, sanitize, wrapped};

/// The steps that would be undone.
pub(super) struct UndoPlan<'a> {
    pub(super) found: &'a FoundReceipt,
    pub(super) rollback: Rollback,
    /// What the cluster loses.
    pub(super) warnings: Vec<String>,
}

impl Report for UndoPlan<'_> {
    const KIND: &'static str = "UndoPlan";

    fn document(&self) -> impl Serialize {
        v1::UndoPlan {
            receipt: self.found.path.display().to_string(),
            command: &self.found.receipt.plan.command,
            steps: self.rollback.steps.iter().map(|index| index + 1).collect(),
            ends_at: self.rollback.why.as_deref(),
            half_done: self.numbers(UndoStatus::WillUndoPartial),
            open: self.numbers(UndoStatus::Indeterminate),
            staying: self.numbers(UndoStatus::Stays),
            never_begun: self.numbers(UndoStatus::NotStarted),
            warnings: self.warnings.clone(),
        }
    }

    fn page(&self, page: &mut Page) {
        let plan = &self.found.receipt.plan;
        let count = counted(self.rollback.steps.len(), "step");
        page.line(format!(
            "Plan: undo {count} of {}{}",
            plan.command,
            self.interruption_note()
        ));
        page.blank();
        let mut table = Table::new(["STEP", "ON", "DONE", "UNDO"]).hanging(4);
        for &index in &self.rollback.steps {
            let step = &plan.steps[index];
            let record = &self.found.receipt.steps[index];
            let what = format!("{:>2}  {}", index + 1, sanitize(&step.action.to_string()));
            let done = if record.state.is_done() {
                "yes".to_owned()
            } else {
                Style::Warn.paint("in part")
            };
            table.row([what, step.on.to_string(), done, undo_text(step, record)]);
        }
        page.table(&table);
        self.print_other_steps(page);
    }
}

impl UndoPlan<'_> {
    fn numbers(&self, status: UndoStatus) -> Vec<usize> {
        let statuses = undo_statuses(&self.found.receipt, &self.rollback)
            .into_iter()
            .enumerate();
        let wanted = statuses.filter(|(_, found)| *found == status);
        wanted.map(|(index, _)| index + 1).collect()
    }

    /// Describes where the run was interrupted; empty if it was not.
    fn interruption_note(&self) -> String {
        let receipt = &self.found.receipt;
        let last = receipt.steps.iter().rposition(|it| it.state.has_begun());
        match last.filter(|_| receipt.is_unfinished()) {
            Some(last) => format!(
                ", which ended at step {} of {}",
                last + 1,
                receipt.steps.len()
            ),
            None => String::new(),
        }
    }

    /// Prints the steps that are not in the table.
    fn print_other_steps(&self, page: &mut Page) {
        let mut lines = Vec::new();
        let mut add_line = |status, mark: &str, what: &str| {
            let numbers = self.numbers(status);
            if !numbers.is_empty() {
                lines.push(format!("{mark}{} {what}", step_list(&numbers)));
            }
        };
        add_line(
            UndoStatus::Indeterminate,
            "! ",
            "may have taken effect, and can't be undone: if it has, earlier steps stay.",
        );
        add_line(UndoStatus::NotStarted, "", "never started.");
        add_line(UndoStatus::NoEffect, "", "only checked or waited.");
        add_line(UndoStatus::AlreadyUndone, "", "already undone.");
        add_line(UndoStatus::Stays, "", "still in effect afterwards.");
        if let Some(why) = &self.rollback.why {
            lines.push(format!("! The rollback stops at {}", sanitize(why)));
        }
        lines.extend(self.warnings.iter().map(|it| format!("! {}", sanitize(it))));
        if !lines.is_empty() {
            page.blank();
        }
        for line in lines {
            page.line(wrapped(&line));
        }
    }
}

/// Formats step numbers: `Step 3:`, `Steps 3, 5 to 9:`.
fn step_list(numbers: &[usize]) -> String {
    let mut runs: Vec<(usize, usize)> = Vec::new();
    for &number in numbers {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == number => *last = number,
            _ => runs.push((number, number)),
        }
    }
    let runs = runs.iter().map(|(first, last)| match last - first {
        0 => first.to_string(),
        1 => format!("{first}, {last}"),
        _ => format!("{first} to {last}"),
    });
    let noun = if numbers.len() == 1 { "Step" } else { "Steps" };
    format!("{noun} {}:", runs.collect::<Vec<_>>().join(", "))
}
