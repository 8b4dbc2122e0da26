//! The part of `lint` for configurations of haproxy, keepalived, nginx and kube-proxy.

use std::collections::BTreeMap;
use std::path::PathBuf;

use etcdha_manifest::frontend::lint::{LintReport, Severity};
use etcdha_model::counted;
use etcdha_workflow::frontend::lint::lint_files;

use crate::cli::cluster_source::load_optional_offline;
use crate::cli::error::CliError;
use crate::cli::output::json::v1;
use crate::cli::output::{Page, Style, errors_and_warnings, sanitize};
use crate::cli::session::Session;

/// The most unchecked files to list by name; the JSON has all of them.
const MAX_LISTED: usize = 5;

pub(super) struct Linted {
    report: LintReport,
    files: usize,
}

impl Linted {
    pub(super) fn has_failed(&self, is_strict: bool) -> bool {
        self.count(Severity::Error) > 0 || (is_strict && self.count(Severity::Warning) > 0)
    }

    pub(super) fn keep_only_errors(&mut self) {
        self.report
            .findings
            .retain(|found| found.rule.severity() == Severity::Error);
    }

    pub(super) fn json(&self) -> v1::FrontendLint<'_> {
        let report = &self.report;
        let findings = report.findings.iter().map(|found| v1::FrontendLintFinding {
            rule: found.rule.id(),
            name: found.rule.name(),
            severity: found.rule.severity().as_str(),
            path: &found.location.file,
            line: found.location.line,
            message: &found.message,
            why: found.rule.why(),
            fix: found.rule.fix(),
        });
        let checked = report.checked.iter().map(|it| v1::FrontendLintChecked {
            path: &it.file,
            kind: it.kind,
            servers: it.servers,
            instances: it.instances,
        });
        let unchecked = report.unchecked.iter();
        let unchecked = unchecked.map(|it| v1::FrontendLintUnchecked {
            path: &it.file,
            reason: it.reason,
        });
        v1::FrontendLint {
            healthy: self.count(Severity::Error) == 0,
            errors: self.count(Severity::Error),
            warnings: self.count(Severity::Warning),
            files: self.files,
            checked: checked.collect(),
            unchecked: unchecked.collect(),
            findings: findings.collect(),
        }
    }

    fn count(&self, severity: Severity) -> usize {
        severity.count_in(&self.report.findings)
    }

    /// Summarizes what was checked, by program: `haproxy (2 files, 6 servers)`.
    fn checked(&self) -> String {
        let mut kinds = BTreeMap::<_, [usize; 3]>::new();
        for file in &self.report.checked {
            let [files, servers, instances] = kinds.entry(file.kind).or_default();
            *files += 1;
            *servers += file.servers;
            *instances += file.instances;
        }
        let kinds = kinds
            .into_iter()
            .map(|(kind, [files, servers, instances])| {
                let mut text = format!("{kind} ({}", counted(files, "file"));
                for (count, noun) in [(servers, "server"), (instances, "VRRP instance")] {
                    if count > 0 {
                        text += &format!(", {}", counted(count, noun));
                    }
                }
                text + ")"
            });
        kinds.collect::<Vec<_>>().join(", ")
    }

    fn verdict(&self) -> String {
        let (errors, warnings) = (self.count(Severity::Error), self.count(Severity::Warning));
        let files = counted(self.files, "file");
        if errors + warnings > 0 {
            return format!("{} in {files}", errors_and_warnings(&self.report.findings));
        }
        if self.report.checked.is_empty() {
            return format!("{} ({files}).", Style::Warn.paint("Nothing was checked"));
        }
        format!("{} ({files}).", Style::Good.paint("Nothing is wrong"))
    }
}

impl Linted {
    pub(super) fn page(&self, page: &mut Page) {
        for found in &self.report.findings {
            let place = format!("{}:{}", found.location.file, found.location.line);
            page.finding(found, Some(&place), Some(found.rule.why()));
        }
        if !self.report.checked.is_empty() {
            page.line(format!("Checked: {}.", self.checked()));
        }
        let unchecked = &self.report.unchecked;
        for file in unchecked.iter().take(MAX_LISTED) {
            let name = sanitize(&file.file);
            page.line(format!("Not checked: {name}: {}.", file.reason));
        }
        if let Some(more) = unchecked.len().checked_sub(MAX_LISTED).filter(|it| *it > 0) {
            page.line(format!("Not checked: {} more.", counted(more, "file")));
        }
        page.line(self.verdict());
    }
}

pub(super) fn check(files: &[PathBuf], session: &Session) -> Result<Linted, CliError> {
    let spec = load_optional_offline(session)?;
    Ok(Linted {
        report: lint_files(files, spec.as_ref()).map_err(CliError::from)?,
        files: files.len(),
    })
}
