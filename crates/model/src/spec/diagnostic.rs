//! Diagnostics for a cluster file: what is wrong, where, and how to fix it.

use std::fmt;

use super::cluster::ClusterSpec;
use crate::{Position, Severity};

/// An error or warning about a cluster file, or about the flags that replace one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    /// Error or warning.
    pub severity: Severity,
    /// The field, such as `members[2].address`.
    pub path: String,
    /// What is wrong, with the offending value.
    pub message: String,
    /// The values that would be valid.
    pub expected: Option<String>,
    /// What to do.
    pub fix: Option<String>,
    /// The position in the file, or `None` if there is no file.
    pub position: Option<Position>,
    /// The relevant source lines, with the position underlined.
    pub excerpt: Vec<String>,
}

/// A cluster spec that passed validation.
#[derive(Clone, Debug, PartialEq)]
pub struct CheckedSpec {
    /// What was declared, defaults filled in.
    pub spec: ClusterSpec,
    /// Warnings from validation.
    pub warnings: Vec<Diagnostic>,
}

/// A failed validation, with all diagnostics in file order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpecError {
    /// Errors and warnings; at least one error.
    pub mistakes: Vec<Diagnostic>,
}

impl fmt::Display for SpecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let errors = self.mistakes.iter();
        let mut errors = errors.filter(|diagnostic| diagnostic.severity == Severity::Error);
        if let Some(first) = errors.next() {
            write!(f, "{first}")?;
        }
        match errors.count() {
            0 => Ok(()),
            more => write!(f, " (and {more} more)"),
        }
    }
}

impl std::error::Error for SpecError {}

impl fmt::Display for Diagnostic {
    /// Formats as `14:17: m3: address 10.0.0.12 is already m2's`, omitting an unknown position.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Position { line, column }) = self.position {
            write!(f, "{line}:{column}: ")?;
        }
        f.write_str(&self.message)
    }
}

impl Diagnostic {
    pub(super) fn new(
        severity: Severity,
        path: impl Into<String>,
        message: impl Into<String>,
    ) -> Self {
        Self {
            severity,
            path: path.into(),
            message: message.into(),
            expected: None,
            fix: None,
            position: None,
            excerpt: Vec::new(),
        }
    }

    pub(super) fn error(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(Severity::Error, path, message)
    }

    pub(super) fn warning(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(Severity::Warning, path, message)
    }

    pub(super) fn expected(mut self, values: impl Into<String>) -> Self {
        self.expected = Some(values.into());
        self
    }

    pub(super) fn fix(mut self, advice: impl Into<String>) -> Self {
        self.fix = Some(advice.into());
        self
    }
}
