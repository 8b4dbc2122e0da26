//! Refusals: etcdha checked and decided not to act. Nothing was changed.

use serde::{Deserialize, Serialize};

use crate::{Fix, RefusalId};

/// A refusal with a stable id that `docs/reference/refusals.md` explains.
#[derive(Clone, Debug, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{what}")]
pub struct Refusal {
    pub id: RefusalId,
    /// What was found, in one or more lines.
    pub what: String,
    /// The text of its advice, which is all that a saved inventory keeps of that.
    pub fix: String,
    #[serde(skip)]
    advice: Option<Box<Fix>>,
}

impl Refusal {
    pub fn new(id: RefusalId, what: impl Into<String>, fix: impl Into<Fix>) -> Self {
        let advice = fix.into();
        Self {
            id,
            what: what.into(),
            fix: advice.to_string(),
            advice: Some(Box::new(advice)),
        }
    }

    /// Returns what to do about it.
    pub fn advice(&self) -> Fix {
        self.advice
            .as_deref()
            .map_or_else(|| Fix::action(&self.fix), Fix::clone)
    }

    /// Returns the same refusal with other advice.
    #[must_use]
    pub fn with_fix(&self, fix: impl Into<Fix>) -> Self {
        Self::new(self.id, &self.what, fix)
    }

    /// Adds another way out.
    #[must_use]
    pub fn or_else(&self, alternative: impl Into<Fix>) -> Self {
        self.with_fix(crate::advice!("{}; {}", self.advice(), alternative))
    }
}

/// A refusal equals its saved copy.
impl PartialEq for Refusal {
    fn eq(&self, other: &Self) -> bool {
        (self.id, &self.what, &self.fix) == (other.id, &other.what, &other.fix)
    }
}
