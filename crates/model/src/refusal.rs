//! Refusals: etcdha checked and decided not to act. Nothing was changed.

use serde::{Deserialize, Serialize};

use crate::RefusalId;

/// A refusal with a stable id that `docs/reference/refusals.md` explains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{what}")]
pub struct Refusal {
    pub id: RefusalId,
    /// What was found, in one or more lines.
    pub what: String,
    /// What to do about it.
    pub fix: String,
}

impl Refusal {
    pub fn new(id: RefusalId, what: impl Into<String>, fix: impl Into<String>) -> Self {
        Self {
            id,
            what: what.into(),
            fix: fix.into(),
        }
    }
}
