//! The part of `lint` for manifests of etcd and kube-apiserver.

use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;

use clap::Args;
use etcdha_manifest::lint::{Finding, LintReport, Missing, Severity, Unchecked};
use etcdha_model::{EtcdVersion, counted};
use etcdha_workflow::manifest::lint::{
    HostFiles, LintError, LintRequest, SettingsKind, lint_manifests,
};
use jiff::Timestamp;

use crate::cli::error::CliError;
use crate::cli::output::json::v1;
use crate::cli::output::{Page, Style, errors_and_warnings};

#[derive(Args, Debug)]
pub(super) struct Options {
    /// Root directory of the host that manifests are for [default: taken from their path, else /]
    #[arg(long, value_name = "DIR", help_heading = "Target")]
    pub(super) root: Option<PathBuf>,

    /// Read only the manifests, not the files that they name
    #[arg(long, conflicts_with = "root", help_heading = "Target")]
    no_host_files: bool,

    /// Count warnings as errors
    #[arg(long, help_heading = "Behaviour")]
    pub(super) strict: bool,

    /// Leave out warnings and remarks
    #[arg(long, conflicts_with = "strict", help_heading = "Behaviour")]
    pub(super) errors_only: bool,
}

pub(super) struct LintDocument(LintReport);

impl LintDocument {
    pub(super) fn has_failed(&self, is_strict: bool) -> bool {
        self.0.count(Severity::Error) > 0 || (is_strict && self.0.count(Severity::Warning) > 0)
    }

    pub(super) fn json(&self) -> v1::ManifestLint {
        let report = &self.0;
        v1::ManifestLint {
            healthy: report.count(Severity::Error) == 0,
            errors: report.count(Severity::Error),
            warnings: report.count(Severity::Warning),
            files: report.files,
            findings: report.findings.iter().map(finding).collect(),
            unchecked: report.unchecked.iter().map(unchecked).collect(),
        }
    }
}

impl LintDocument {
    pub(super) fn page(&self, page: &mut Page) {
        for (found, files) in collapse_repeated(&self.0.findings) {
            let place = format!("{}:{}", found.location.file, found.location.line);
            let more = (files > 1)
                .then(|| format!("and the same in {}", counted(files - 1, "more place")));
            page.finding(found, Some(&place), more.as_deref());
        }
        page.line(summary(&self.0));
        for missing in [Missing::HostFiles, Missing::Release] {
            if let Some(hint) = unchecked_hint(&self.0, missing) {
                page.hint(hint);
            }
        }
    }
}

fn finding(found: &Finding) -> v1::ManifestFinding {
    v1::ManifestFinding {
        rule: found.rule.id(),
        name: found.rule.name(),
        severity: found.severity.as_str(),
        path: found.location.file.clone(),
        line: found.location.line,
        column: found.location.column,
        message: found.message.clone(),
        fix: found.fix.clone(),
    }
}

fn unchecked(rule: &Unchecked) -> v1::UncheckedRule {
    v1::UncheckedRule {
        rule: rule.rule.id(),
        name: rule.rule.name(),
        path: rule.file.clone(),
        missing: match rule.missing {
            Missing::HostFiles => "host-files",
            Missing::Release => "etcd-release",
        },
    }
}

/// Identical findings are listed separately for up to this many files.
const MAX_LISTED: usize = 7;

/// Collapses findings that repeat in many files. Returns each with the number that it stands for.
fn collapse_repeated(findings: &[Finding]) -> Vec<(&Finding, usize)> {
    let key = |found: &Finding| (found.rule, found.message.clone());
    let mut counts = HashMap::new();
    for found in findings {
        *counts.entry(key(found)).or_insert(0) += 1;
    }
    let mut collapsed = Vec::new();
    for found in findings {
        match counts.get_mut(&key(found)) {
            Some(0) => {}
            Some(count) if *count > MAX_LISTED => {
                collapsed.push((found, *count));
                *count = 0;
            }
            _ => collapsed.push((found, 1)),
        }
    }
    collapsed
}

/// `2 errors, 1 warning in 1 file`.
fn summary(report: &LintReport) -> String {
    let files = counted(report.files, "file");
    let errors = report.count(Severity::Error);
    let warnings = report.count(Severity::Warning);
    if errors + warnings == 0 {
        return format!("{} in {files}", Style::Good.paint("Nothing is wrong"));
    }
    format!("{} in {files}", errors_and_warnings(&report.findings))
}

/// Describes which rules were skipped, and how to enable them.
fn unchecked_hint(report: &LintReport, missing: Missing) -> Option<String> {
    let rules: BTreeSet<_> = report
        .unchecked
        .iter()
        .filter(|unchecked| unchecked.missing == missing)
        .map(|unchecked| unchecked.rule)
        .collect();
    if rules.is_empty() {
        return None;
    }
    let rules = counted(rules.len(), "rule");
    Some(match missing {
        Missing::HostFiles => format!(
            "{rules} not applied for lack of the hosts' files: --root DIR tells where they are, \
             -o json lists the rules"
        ),
        Missing::Release => format!(
            "{rules} about flags or probes not applied: the image's tag is not a release of etcd {}",
            EtcdVersion::SUPPORTED_RANGE
        ),
    })
}

pub(super) fn check(
    files: &[PathBuf],
    settings: Vec<(PathBuf, SettingsKind)>,
    options: &Options,
) -> Result<LintDocument, CliError> {
    let host_files = match (&options.root, options.no_host_files) {
        (_, true) => HostFiles::Ignore,
        (Some(root), _) => HostFiles::Root(root.clone()),
        (None, false) => HostFiles::Guess,
    };
    let request = LintRequest {
        paths: files.to_vec(),
        settings,
        host_files,
        now: Timestamp::now(),
    };
    let mut report = lint_manifests(&request).map_err(lint_error)?;
    if options.errors_only {
        report
            .findings
            .retain(|found| found.severity == Severity::Error);
    }
    Ok(LintDocument(report))
}

fn lint_error(error: LintError) -> CliError {
    match &error {
        LintError::NoManifests { .. } => {
            CliError::usage(error.to_string()).fix("name the manifests to lint")
        }
        LintError::Settings { .. } => CliError::usage(error.to_string()),
        LintError::File(_) => CliError::from(error),
    }
}
