//! What every check and linter reports.

use serde::{Deserialize, Serialize};

/// A violated rule. Each checker has its own rules `R` and its own kind of location `L`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding<R, L> {
    pub rule: R,
    /// How bad it is.
    pub severity: Severity,
    /// Where it was found.
    pub location: L,
    /// What was found, and what was expected.
    pub message: String,
    /// What to do. Empty if the advice depends on all findings together.
    pub fix: String,
}

/// The severity of a finding or diagnostic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Worth knowing; nothing is wrong.
    Info,
    /// It works, but is unsafe or fails in a foreseeable case.
    Warning,
    /// It is invalid, does not do its job, or allows unauthorized access.
    Error,
}

impl Severity {
    /// Counts the findings that have this severity.
    pub fn count_in<R, L>(self, findings: &[Finding<R, L>]) -> usize {
        findings.iter().filter(|it| it.severity == self).count()
    }

    /// Returns the lower-case name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

impl std::fmt::Display for Severity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.as_str())
    }
}
