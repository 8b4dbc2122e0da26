//! Collects findings, and counts what was checked in each file.

use std::collections::HashSet;
use std::net::SocketAddr;

use super::rule::Rule;
use super::{APISERVER_PORT, Checked, Expected, LintFile, LintReport, Unchecked, finding};

/// A line of one of the files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Location {
    /// The file's index.
    pub(super) file: usize,
    /// The line number, starting at 1.
    pub(super) line: usize,
}

impl Location {
    pub(super) fn new(file: usize, line: usize) -> Self {
        Self { file, line }
    }
}

/// A setting's value and its location.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Setting {
    pub(super) at: Location,
    pub(super) text: String,
}

impl Setting {
    pub(super) fn new(at: Location, text: &str) -> Self {
        let text = text.to_owned();
        Self { at, text }
    }
}

/// How much of one file was checked.
#[derive(Clone, Debug, Default)]
struct FileCounts {
    kind: &'static str,
    servers: usize,
    instances: usize,
    /// Things that are checked as a whole: a script, a manifest, a certificate.
    others: usize,
    reason: Option<&'static str>,
}

/// Collects the findings and what was checked.
pub(super) struct Sink<'a> {
    pub(super) files: &'a [LintFile],
    pub(super) expected: Option<&'a Expected>,
    /// All addresses of all apiservers in the cluster file.
    pub(super) apiserver_addresses: HashSet<SocketAddr>,
    findings: Vec<(Location, Rule, String)>,
    counts: Vec<FileCounts>,
}

impl<'a> Sink<'a> {
    pub(super) fn new(files: &'a [LintFile], expected: Option<&'a Expected>) -> Self {
        let apiservers = expected.into_iter().flat_map(|it| &it.apiservers);
        Self {
            files,
            expected,
            apiserver_addresses: apiservers
                .flat_map(|(_, all)| all.iter().copied())
                .collect(),
            findings: Vec::new(),
            counts: vec![FileCounts::default(); files.len()],
        }
    }

    pub(super) fn report(&mut self, rule: Rule, at: Location, message: impl Into<String>) {
        self.findings.push((at, rule, message.into()));
    }

    pub(super) fn apiserver_port(&self) -> u16 {
        self.expected.map_or(APISERVER_PORT, Expected::port)
    }

    fn file_counts(&mut self, file: usize) -> Option<&mut FileCounts> {
        self.counts.get_mut(file)
    }

    /// Records which program a file belongs to.
    pub(super) fn set_kind(&mut self, file: usize, kind: &'static str) {
        if let Some(file_counts) = self.file_counts(file) {
            file_counts.kind = kind;
        }
    }

    /// Counts a checked server.
    pub(super) fn count_server(&mut self, at: Location) {
        if let Some(file_counts) = self.file_counts(at.file) {
            file_counts.servers += 1;
        }
    }

    /// Counts a checked VRRP instance.
    pub(super) fn count_instance(&mut self, at: Location) {
        if let Some(file_counts) = self.file_counts(at.file) {
            file_counts.instances += 1;
        }
    }

    /// Records that a file was checked as a whole.
    pub(super) fn mark_checked(&mut self, file: usize) {
        if let Some(file_counts) = self.file_counts(file) {
            file_counts.others += 1;
        }
    }

    /// Records why nothing in a file could be checked.
    pub(super) fn mark_unchecked(&mut self, file: usize, reason: &'static str) {
        if let Some(file_counts) = self.file_counts(file) {
            file_counts.reason = Some(reason);
        }
    }

    /// True once something in the file was checked.
    pub(super) fn is_checked(&self, file: usize) -> bool {
        let file_counts = self.counts.get(file);
        file_counts.is_some_and(|it| it.servers + it.instances + it.others > 0)
    }

    /// Drops the findings of a rule that does not apply.
    pub(super) fn suppress(&mut self, rule: Rule) {
        self.findings.retain(|(_, found, _)| *found != rule);
    }

    pub(super) fn name(&self, file: usize) -> &'a str {
        self.files.get(file).map_or("", |file| &file.name)
    }

    /// Builds the report, ordered by file and line. Duplicates are removed, because a default is
    /// reported for every section that inherits it.
    pub(super) fn into_report(mut self) -> LintReport {
        let mut all = std::mem::take(&mut self.findings);
        all.sort_by(|a, b| (a.0, a.1, &a.2).cmp(&(b.0, b.1, &b.2)));
        all.dedup();
        let findings = all
            .into_iter()
            .map(|(at, rule, message)| finding(rule, self.name(at.file), at.line, message));
        let mut report = LintReport {
            findings: findings.collect(),
            ..LintReport::default()
        };
        for (index, (file, file_counts)) in self.files.iter().zip(&self.counts).enumerate() {
            let file = file.name.clone();
            if self.is_checked(index) {
                report.checked.push(Checked {
                    file,
                    kind: file_counts.kind,
                    servers: file_counts.servers,
                    instances: file_counts.instances,
                });
            } else {
                report.unchecked.push(Unchecked {
                    file,
                    reason: file_counts
                        .reason
                        .unwrap_or("nothing in it is about apiservers"),
                });
            }
        }
        report
    }
}
