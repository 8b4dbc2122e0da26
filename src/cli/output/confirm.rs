//! The confirmation prompt before a change.
//!
//! Invariant: without a terminal nothing changes unless `--yes` was given, and `--dry-run` never
//! prompts.

use std::io::{self, BufRead};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use super::report::Report;
use super::style::Style;
use super::writer::Output;
use crate::cli::args::ChangeArgs;
use crate::cli::error::CliError;

/// How often a waiting prompt checks for a signal.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The outcome of a confirmation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    /// Apply the plan.
    Apply,
    /// Only the plan was requested.
    DryRun,
}

impl Output {
    /// Shows a plan and asks whether to apply it.
    ///
    /// With `--dry-run` the plan is the result and goes to stdout in the requested format.
    /// Otherwise it goes to stderr if stdout is reserved for a JSON or YAML report.
    ///
    /// # Errors
    /// Exit 3 if the answer is no, exit 2 if there is no terminal.
    pub fn propose<P: Report>(
        &self,
        plan: &P,
        change: ChangeArgs,
        question: &str,
    ) -> Result<Consent, CliError> {
        self.show_plan(plan, change)?;
        self.consent(change, question)
    }

    /// Shows a plan as [`Output::propose`] does.
    ///
    /// # Errors
    /// It can't be printed.
    pub fn show_plan<P: Report>(&self, plan: &P, change: ChangeArgs) -> Result<(), CliError> {
        let is_unread = self.quiet && change.yes;
        if change.dry_run || !(self.format.is_machine() || is_unread) {
            self.emit(plan)?;
        } else if !change.yes {
            self.emit_to_stderr(plan);
        }
        Ok(())
    }

    /// Asks a yes/no question; `y` or `yes` confirms.
    ///
    /// # Errors
    /// As [`Output::propose`].
    pub fn consent(&self, change: ChangeArgs, question: &str) -> Result<Consent, CliError> {
        self.prompt(change, &format!("{question} [y/N] "), |answer| {
            answer.eq_ignore_ascii_case("y") || answer.eq_ignore_ascii_case("yes")
        })
    }

    /// Requires the user to type a word, for destructive changes.
    ///
    /// # Errors
    /// As [`Output::propose`].
    pub fn consent_by_typing(
        &self,
        change: ChangeArgs,
        question: &str,
        word: &str,
    ) -> Result<Consent, CliError> {
        self.prompt(change, &format!("{question} "), |answer| answer == word)
    }

    fn prompt(
        &self,
        change: ChangeArgs,
        question: &str,
        agrees: impl Fn(&str) -> bool,
    ) -> Result<Consent, CliError> {
        if change.dry_run {
            return Ok(Consent::DryRun);
        }
        if change.yes {
            return Ok(Consent::Apply);
        }
        if !self.is_interactive() {
            return Err(CliError::usage(
                "there is no terminal to ask for confirmation, so nothing was changed",
            )
            .fix("add --yes to apply it, or --dry-run to only see the plan"));
        }
        self.write_stderr(&Style::Strong.paint(question));
        let answer = read_answer().inspect_err(|_| self.write_stderr("\n"))?;
        if !answer.ends_with('\n') {
            self.write_stderr("\n");
        }
        if agrees(answer.trim()) {
            Ok(Consent::Apply)
        } else {
            Err(CliError::declined())
        }
    }
}

/// Reads a line from stdin on a separate thread. Inside the runtime a signal no longer ends the
/// process by itself, so this thread has to poll for one while it waits.
fn read_answer() -> Result<String, CliError> {
    let (send, answers) = mpsc::channel();
    thread::spawn(move || {
        let mut answer = String::new();
        let read = io::stdin().lock().read_line(&mut answer);
        // The receiver is gone if a signal has ended the prompt.
        let _ = send.send(read.map(|_| answer));
    });
    loop {
        match answers.recv_timeout(POLL_INTERVAL) {
            Ok(read) => {
                return read.map_err(|error| CliError::failed("read the answer").cause(&error));
            }
            Err(_) if etcdha_host::interrupt::is_requested() => return Err(CliError::interrupted()),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                return Err(CliError::failed("read the answer"));
            }
        }
    }
}
