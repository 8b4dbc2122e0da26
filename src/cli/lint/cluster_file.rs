//! The part of `lint` for cluster files and the files of front ends.

use std::path::{Path, PathBuf};

use etcdha_model::{ClusterSpec, Diagnostic, MemberSpec, Severity, counted};
use etcdha_workflow::apply::named_files::named_file_diagnostics;
use etcdha_workflow::config::file::{ClusterFileError, load_cluster_file, release_diagnostics};
use etcdha_workflow::frontend;

use crate::cli::cluster_source::{diagnostic_error, file_error, no_file};
use crate::cli::error::CliError;
use crate::cli::output::json::v1;
use crate::cli::output::{Page, sanitize};

pub(super) struct ConfigCheck {
    path: PathBuf,
    cluster: Option<String>,
    /// What the file declares, if it has no errors.
    summary: Option<String>,
    diagnostics: Vec<Diagnostic>,
}

impl ConfigCheck {
    pub(super) fn has_failed(&self, is_strict: bool) -> bool {
        self.summary.is_none() || (is_strict && !self.diagnostics.is_empty())
    }

    pub(super) fn keep_only_errors(&mut self) {
        self.diagnostics
            .retain(|diagnostic| diagnostic.severity == Severity::Error);
    }

    pub(super) fn json(&self) -> v1::ConfigCheck {
        v1::ConfigCheck {
            file: self.path.display().to_string(),
            cluster: self.cluster.clone(),
            findings: self.diagnostics.iter().map(finding).collect(),
        }
    }
}

impl ConfigCheck {
    pub(super) fn page(&self, page: &mut Page) {
        let diagnostics = self.diagnostics.iter();
        let errors = diagnostics.map(|diagnostic| diagnostic_error(Some(&self.path), diagnostic));
        if let Some(errors) = CliError::all(errors) {
            page.line(errors.render());
        }
        if let Some(summary) = &self.summary {
            let verdict = match self.diagnostics.len() {
                0 => "No errors.".to_owned(),
                count => format!("No errors, {}.", counted(count, "warning")),
            };
            let path = self.path.display().to_string();
            page.blank();
            page.line(format!("{}: {summary}. {verdict}", sanitize(&path)));
        }
    }
}

fn finding(diagnostic: &Diagnostic) -> v1::ConfigFinding {
    v1::ConfigFinding {
        severity: diagnostic.severity.as_str(),
        path: diagnostic.path.clone(),
        line: diagnostic.position.map(|position| position.line),
        column: diagnostic.position.map(|position| position.column),
        message: diagnostic.message.clone(),
        expected: diagnostic.expected.clone(),
        fix: diagnostic.fix.clone(),
    }
}

fn summary(spec: &ClusterSpec) -> String {
    let workers = spec.workers().count();
    let mut members = match spec.members.len() - workers {
        1 => "1 member".to_owned(),
        count => format!("{count} members"),
    };
    match workers {
        0 => {}
        1 => members += ", 1 worker",
        count => members += &format!(", {count} workers"),
    }
    format!(
        "cluster {}, {members}, etcd {}, {}",
        spec.name,
        spec.etcd.version,
        spec.topology.as_str()
    )
}

/// True for a node's copy of the cluster file. In bundles of earlier releases, it still names files
/// that are only on the operator's machine.
fn is_from_bundle(spec: &ClusterSpec) -> bool {
    spec.pki.dir == spec.pki.host_dir && !spec.members.iter().any(MemberSpec::is_elsewhere)
}

/// A file that is not a valid cluster file may be a front end's.
fn check_either_kind(path: &Path) -> Result<ConfigCheck, CliError> {
    let (summary, diagnostics) = match frontend::local::load(Some(path)) {
        Ok(Some(file)) => {
            let services = counted(file.frontend.services.len(), "service");
            (Some(format!("front end, {services}")), file.warnings)
        }
        Ok(None) => return Err(no_file()),
        Err(ClusterFileError::Invalid { error, .. }) => (None, error.mistakes),
        Err(error) => return Err(file_error(error)),
    };
    Ok(ConfigCheck {
        path: path.to_owned(),
        cluster: None,
        summary,
        diagnostics,
    })
}

pub(super) fn check(named: Option<&Path>) -> Result<ConfigCheck, CliError> {
    Ok(match load_cluster_file(named) {
        Ok(Some(file)) => {
            let mut diagnostics = release_diagnostics(&file.checked.spec);
            if !is_from_bundle(&file.checked.spec) {
                diagnostics.extend(named_file_diagnostics(&file.checked.spec));
            }
            let is_valid = diagnostics.iter().all(|it| it.severity != Severity::Error);
            let spec = is_valid.then_some(file.checked.spec);
            diagnostics.extend(file.checked.warnings);
            ConfigCheck {
                path: file.path,
                summary: spec.as_ref().map(summary),
                cluster: spec.map(|spec| spec.name),
                diagnostics,
            }
        }
        Ok(None) => return Err(no_file()),
        Err(ClusterFileError::Invalid { path, .. }) => check_either_kind(&path)?,
        Err(error) => return Err(file_error(error)),
    })
}
