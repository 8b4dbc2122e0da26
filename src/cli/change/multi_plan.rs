//! Support for commands that apply several plans in sequence.
//!
//! Invariant: an applied plan stays in effect if a later one is refused or fails, so the command
//! then counts as partly applied.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::cli::error::{CliError, Outcome};

/// Headline and receipt of each plan that this run has applied.
fn applied() -> MutexGuard<'static, Vec<(String, PathBuf)>> {
    static APPLIED: Mutex<Vec<(String, PathBuf)>> = Mutex::new(Vec::new());
    APPLIED.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn record_applied(headline: String, receipt: &Path) {
    applied().push((headline, receipt.to_owned()));
}

pub(super) fn has_applied() -> bool {
    !applied().is_empty()
}

/// Adds the plans that were already applied to the error of such a command.
///
/// # Errors
/// Those of the command; exit 4 once a plan was applied.
pub(in crate::cli) fn with_applied_plans<T>(outcome: Outcome<T>) -> Outcome<T> {
    let after = |error: CliError, (done, receipt): &(String, PathBuf)| error.after(done, receipt);
    outcome.map_err(|error| applied().iter().rev().fold(error, after))
}
