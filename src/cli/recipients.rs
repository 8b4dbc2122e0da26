//! The age recipients that snapshots and bundles are encrypted to.

use std::path::Path;

use etcdha_formats::snapshot::packing::{Recipient, recipients};
use etcdha_host::operator_file::read_text;

use super::error::CliError;

/// Collects the recipients of `--recipient` and `--recipients-file`, without duplicates.
///
/// # Errors
/// The file can't be read or does not contain recipients.
pub(super) fn from_flags(
    flags: &[Recipient],
    file: Option<&Path>,
) -> Result<Vec<Recipient>, CliError> {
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
