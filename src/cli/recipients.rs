//! To whom snapshots and bundles are encrypted.

use std::path::Path;

use super::error::CliError;
use crate::ops::operator_file::read_text;
use crate::snapshot::packing::{Recipient, recipients};

/// Those of `--recipient` and `--recipients-file`, each once.
///
/// # Errors
/// A file that can't be read, or that holds something else.
pub(super) fn named(flags: &[Recipient], file: Option<&Path>) -> Result<Vec<Recipient>, CliError> {
    let mut to = flags.to_vec();
    if let Some(path) = file {
        let text = read_text(path)?;
        let found = recipients(&text)
            .map_err(|error| CliError::usage(format!("{}: {error}", path.display())))?;
        to.extend(found);
    }
    let mut seen = Vec::new();
    to.retain(|recipient| {
        let is_new = !seen.contains(recipient);
        seen.push(*recipient);
        is_new
    });
    Ok(to)
}
