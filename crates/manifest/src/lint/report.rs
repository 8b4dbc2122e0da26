//! The results of linting.

pub use etcdha_model::Severity;

use super::rule::Rule;
use crate::ManifestError;

/// A rule violation at one location.
pub type Finding = etcdha_model::Finding<Rule, Location>;

/// A position in one of the files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// The file, as it was given.
    pub file: String,
    /// Line, from 1.
    pub line: usize,
    /// Column, from 1.
    pub column: usize,
}

/// Information that a rule needed but did not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Missing {
    /// The files of the manifest's host.
    HostFiles,
    /// A supported release of etcd in the image's tag.
    Release,
}

/// A rule that could not be applied to a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Unchecked {
    pub rule: Rule,
    /// The file, as it was given.
    pub file: String,
    /// What was missing.
    pub missing: Missing,
}

/// All results, ordered by file and line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LintReport {
    pub findings: Vec<Finding>,
    /// The rules that could not be applied.
    pub unchecked: Vec<Unchecked>,
    /// How many files were read.
    pub files: usize,
}

impl LintReport {
    /// Adds a file that is not a pod. Such files are listed before all other findings.
    pub fn push_unreadable(&mut self, file: &str, error: &ManifestError) {
        let rule = Rule::NotAPod;
        self.files += 1;
        let finding = Finding {
            rule,
            severity: rule.severity(),
            location: Location {
                file: file.to_owned(),
                line: error.at.line,
                column: error.at.column,
            },
            message: format!("{}; expected {}", error.found, error.expected),
            fix: rule.fix().to_owned(),
        };
        let unreadable = self
            .findings
            .iter()
            .take_while(|finding| finding.rule == rule);
        self.findings.insert(unreadable.count(), finding);
    }

    /// The number of findings with this severity.
    pub fn count(&self, severity: Severity) -> usize {
        severity.count_in(&self.findings)
    }
}
