//! Renders a plan as a table or as a JSON document.

use etcdha_steps::{Plan, Reversibility};
use serde::Serialize;

use super::settings::{grouped_settings, print_settings};
use crate::cli::output::json::v1;
use crate::cli::output::{Page, Report, Style, Table, sanitize, wrapped};

/// A plan to show.
pub(in crate::cli) struct PlanReport<'a>(pub(in crate::cli) &'a Plan);

impl Report for PlanReport<'_> {
    const KIND: &'static str = "Plan";

    fn document(&self) -> impl Serialize {
        document(self.0)
    }

    fn page(&self, page: &mut Page) {
        print_headline(page, self.0);
        if self.0.is_empty() {
            page.line("Nothing to do.");
        } else {
            print_settings(page, &self.0.settings);
            page.blank();
            page.table(&table(self.0));
            page.blank();
        }
        for line in &self.0.replaced_values {
            page.line(format!("~ {}", sanitize(line)));
        }
        for note in &self.0.notes {
            let note = wrapped(&sanitize(note));
            page.line(format!("{} {note}", Style::Warn.paint("!")));
        }
        print_checked(page, self.0);
    }
}

pub(super) fn document(plan: &Plan) -> v1::Plan<'_> {
    let steps = plan.steps.iter().enumerate();
    v1::Plan {
        command: &plan.command,
        headline: &plan.headline,
        data: plan.replacement.as_ref().map(|it| it.source.as_str()),
        loss: plan.replacement.as_ref().and_then(|it| it.loss.as_deref()),
        steps: steps
            .map(|(index, step)| v1::PlanStep {
                number: index + 1,
                on: step.on.name(),
                what: step.action.to_string(),
                undo: step.action.reversibility().to_string(),
                voters: step.voters.map(|after| after.voters),
                tolerates_failures: step.voters.map(|after| after.tolerates),
                action: &step.action,
            })
            .collect(),
        settings: grouped_settings(&plan.settings),
        replaced_values: &plan.replaced_values,
        checked: &plan.checked,
        notes: &plan.notes,
    }
}

pub(super) fn print_headline(page: &mut Page, plan: &Plan) {
    let label = Style::Strong.paint("Plan:");
    page.line(format!("{label} {}", sanitize(&plan.headline)));
    let Some(replacement) = &plan.replacement else {
        return;
    };
    page.remark(
        &Style::Strong.paint("Data:"),
        &sanitize(&replacement.source),
    );
    let loss = match &replacement.loss {
        Some(loss) => format!("{loss} will be lost."),
        None => "none, since the cluster has no write that the backup lacks.".to_owned(),
    };
    page.remark(&Style::Strong.paint("Loss:"), &sanitize(&loss));
}

pub(super) fn print_checked(page: &mut Page, plan: &Plan) {
    if !plan.checked.is_empty() {
        page.line(wrapped(&format!("Checked: {}.", plan.checked.join(", "))));
    }
}

pub(super) fn table(plan: &Plan) -> Table {
    let membership = plan.steps.iter().any(|step| step.voters.is_some());
    let mut table = if membership {
        Table::new(["STEP", "ON", "VOTERS", "TOLERATES", "UNDO"])
    } else {
        Table::new(["STEP", "ON", "UNDO"])
    };
    table = table.hanging(4);
    let mut before = None;
    for (index, step) in plan.steps.iter().enumerate() {
        let what = step.action.to_string();
        let what = format!("{:>2}  {}", index + 1, sanitize(&what));
        let undo = step.action.reversibility();
        let undo = match undo {
            Reversibility::Irreversible(_) => Style::Warn.paint(&undo.to_string()),
            _ => undo.to_string(),
        };
        let Some(after) = step.voters else {
            let on = step.on.to_string();
            if membership {
                table.row([what, on, String::new(), String::new(), undo]);
            } else {
                table.row([what, on, undo]);
            }
            continue;
        };
        // Highlight the step that leads to two voters, from which on both must be up.
        let grown = before
            .replace(after.voters)
            .is_some_and(|before| before != after.voters);
        let tolerates = if grown && after.voters == 2 {
            Style::Warn.paint("0 !")
        } else {
            after.tolerates.to_string()
        };
        table.row([
            what,
            step.on.to_string(),
            after.voters.to_string(),
            tolerates,
            undo,
        ]);
    }
    table
}
