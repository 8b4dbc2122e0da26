//! The result of a command without a report of its own, so that `-o json` always prints something.

use std::path::Path;

use serde::Serialize;

use super::Changed;
use crate::cli::error::Outcome;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, sanitize};

/// The outcome, with the path of the receipt.
pub(in crate::cli) enum ChangeResult<'a> {
    /// There was nothing to do.
    Unchanged,
    /// A plan was applied.
    Applied(&'a Path),
    /// A plan was undone.
    Undone(&'a Path),
    /// An unfinished plan was given up.
    Abandoned(&'a Path),
}

impl Report for ChangeResult<'_> {
    const KIND: &'static str = "ChangeResult";

    fn document(&self) -> impl Serialize {
        let (result, receipt) = match self {
            Self::Unchanged => ("unchanged", None),
            Self::Applied(receipt) => ("applied", Some(receipt)),
            Self::Undone(receipt) => ("undone", Some(receipt)),
            Self::Abandoned(receipt) => ("abandoned", Some(receipt)),
        };
        v1::ChangeResult {
            result,
            receipt: receipt.map(|path| path.display().to_string()),
        }
    }

    /// Prints nothing: the steps were already shown.
    fn page(&self, _: &mut Page) {}
}

/// Reports that there is nothing to do, and ends the command.
pub(in crate::cli) fn nothing_to_do(why: &str, output: &Output) -> Outcome {
    output.note(format!("Nothing to do: {why}."));
    output.emit(&ChangeResult::Unchanged)?;
    Ok(ExitCode::Done)
}

/// The sentences with which a command ends.
#[derive(Clone, Copy)]
pub(in crate::cli) struct Results<'a> {
    /// What is true when the plan has been applied.
    pub(in crate::cli) done: &'a str,
    /// Why a plan has no steps, to follow "Nothing to do:".
    pub(in crate::cli) unneeded: &'a str,
}

impl Results<'_> {
    /// States how a change has ended, and ends the command.
    pub(in crate::cli) fn report(self, changed: &Changed, output: &Output) -> Outcome {
        let receipt = match changed {
            Changed::DryRun => return Ok(ExitCode::Done),
            Changed::Nothing => return nothing_to_do(self.unneeded, output),
            Changed::Applied(applied) => &applied.receipt_path,
        };
        output.emit(&ChangeResult::Applied(receipt))?;
        if output.quiet && !output.format.is_machine() {
            output.raw(&format!("{}\n", sanitize(self.done)))?;
        }
        output.note(self.done);
        output.note(format!("Receipt: {}", receipt.display()));
        Ok(ExitCode::Done)
    }
}
