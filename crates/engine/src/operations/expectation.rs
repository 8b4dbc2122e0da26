//! Preconditions on the files that a step changes.

use std::path::Path;

use etcdha_steps::{FileExpectation, sha256};

use crate::error::StepError;

/// Fails if the file is not what the plan expected.
pub(super) fn expect(
    path: &Path,
    expected: &FileExpectation,
    found: Option<&[u8]>,
) -> Result<(), StepError> {
    let found_text = |bytes: Option<&[u8]>| {
        bytes.map_or("no file".to_owned(), |bytes| {
            format!("sha256 {}", sha256(bytes))
        })
    };
    let expected = match expected {
        FileExpectation::Absent if found.is_none() => return Ok(()),
        FileExpectation::Absent => "no file".to_owned(),
        FileExpectation::Sha256 { hash } => {
            if found.is_some_and(|bytes| sha256(bytes) == *hash) {
                return Ok(());
            }
            format!("sha256 {hash}")
        }
    };
    let what = path.display().to_string();
    Err(StepError::PreconditionFailed {
        what,
        expected,
        found: found_text(found),
    })
}
