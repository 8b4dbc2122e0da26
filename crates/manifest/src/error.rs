//! The error for a file that can't be read as a static pod.

use super::yaml::Position;

/// What was found at a position, and what was expected. The caller prepends the file name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{at}: {found}; expected {expected}")]
pub struct ManifestError {
    /// The position in the file.
    pub at: Position,
    /// What was found.
    pub found: String,
    /// What was expected.
    pub expected: String,
}

impl ManifestError {
    pub(crate) fn new(at: Position, found: impl Into<String>, expected: impl Into<String>) -> Self {
        Self {
            at,
            found: found.into(),
            expected: expected.into(),
        }
    }
}
