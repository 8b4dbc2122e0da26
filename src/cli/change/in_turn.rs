//! Commands that apply several plans in turn.
//!
//! Invariant: a plan that was applied stays when a later one is refused or fails, so the command has then been partly applied.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::cli::error::{CliError, Outcome};

/// Headline and receipt of each plan that this run has applied.
fn applied() -> MutexGuard<'static, Vec<(String, PathBuf)>> {
    static APPLIED: Mutex<Vec<(String, PathBuf)>> = Mutex::new(Vec::new());
    APPLIED.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn remember(headline: String, receipt: &Path) {
    applied().push((headline, receipt.to_owned()));
}

pub(super) fn has_applied() -> bool {
    !applied().is_empty()
}

/// The outcome of such a command, with an error that names the plans before it.
///
/// # Errors
/// Those of the command; exit 4 once a plan was applied.
pub(in crate::cli) fn of_several_plans<T>(outcome: Outcome<T>) -> Outcome<T> {
    let after = |error: CliError, (done, receipt): &(String, PathBuf)| error.after(done, receipt);
    outcome.map_err(|error| applied().iter().rev().fold(error, after))
}
