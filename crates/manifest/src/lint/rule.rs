//! The definition of a rule, and the sink for its findings.

use std::collections::BTreeSet;

use super::file_set::FileSet;
use super::report::{Missing, Severity};
use super::subject::{LintFile, Workload};
use crate::Position;

/// A rule, with its stable id, name and documentation.
pub struct Rule {
    /// `M` and three digits; never reused.
    pub id: &'static str,
    /// Its name in kebab case.
    pub name: &'static str,
    /// How bad a violation is.
    pub severity: Severity,
    /// Why it fails or is unsafe.
    pub why: &'static str,
    /// What to do, in general.
    pub fix: &'static str,
    pub(super) check: Check,
}

/// The input that a rule checks.
pub(super) enum Check {
    /// Whether a file can be parsed at all, which is known before any rule is applied.
    Parse,
    /// Any pod.
    File(fn(&LintFile, &mut Sink)),
    /// The container that runs etcd or kube-apiserver, even where its flags are hidden.
    Program(fn(&Workload<'_>, &mut Sink)),
    /// etcd and its flags.
    Etcd(fn(&Workload<'_>, &mut Sink)),
    /// kube-apiserver and its flags.
    Apiserver(fn(&Workload<'_>, &mut Sink)),
    /// All files together.
    CrossFile(fn(&FileSet<'_>, &mut Sink)),
}

/// One violation.
pub(super) struct Problem {
    /// Index of the file.
    pub(super) file: usize,
    pub(super) at: Position,
    pub(super) message: String,
    pub(super) fix: String,
}

/// Collects what a rule finds.
#[derive(Default)]
pub(super) struct Sink {
    pub(super) problems: Vec<Problem>,
    /// Files for which the rule lacked evidence.
    pub(super) unknown: BTreeSet<(usize, Missing)>,
    /// The file that a single-file rule is checking.
    pub(super) file: usize,
}

impl Sink {
    /// Reports a violation in the current file.
    pub(super) fn report(&mut self, at: Position, message: String, fix: impl Into<String>) {
        self.report_in(self.file, at, message, fix);
    }

    /// Reports a violation in the given file.
    pub(super) fn report_in(
        &mut self,
        file: usize,
        at: Position,
        message: String,
        fix: impl Into<String>,
    ) {
        self.problems.push(Problem {
            file,
            at,
            message,
            fix: fix.into(),
        });
    }

    /// Notes that evidence is missing.
    pub(super) fn unknown(&mut self) {
        self.unknown_in(self.file);
    }

    /// Notes that evidence is missing for the given file.
    pub(super) fn unknown_in(&mut self, file: usize) {
        self.unknown.insert((file, Missing::HostFiles));
    }

    /// Notes that the image's tag does not name a known etcd release.
    pub(super) fn unknown_release(&mut self) {
        self.unknown.insert((self.file, Missing::Release));
    }
}
