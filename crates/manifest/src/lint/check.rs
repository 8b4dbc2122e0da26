//! How a rule is checked, and the sink for its findings.

use std::collections::BTreeSet;

use super::file_set::FileSet;
use super::report::Missing;
use super::subject::{LintFile, Workload};
use crate::Position;

/// The input that a rule checks.
#[derive(Clone, Copy)]
pub(super) enum Check {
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
