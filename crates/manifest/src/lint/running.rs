//! Lints the manifest of a member that is known to be running.

use super::evidence::DataDirFact;
use super::report::{Finding, Severity};
use super::required_evidence::required_evidence;
use super::run::lint;
use super::subject::LintFile;
use crate::pod::StaticPod;

/// Returns the errors in the manifest of a running member. Since it is serving, its certificates
/// and data are valid, so no file of its host is needed.
pub fn errors_of_running(file: &str, pod: StaticPod) -> Vec<Finding> {
    let mut files = [LintFile::new(file, pod)];
    let data_dirs = required_evidence(&files)
        .into_iter()
        .flat_map(|it| it.data_dirs);
    let data_dirs = data_dirs.map(|path| (path, DataDirFact::Member(None)));
    files[0].evidence.data_dirs.extend(data_dirs);
    let mut findings = lint(&files).findings;
    findings.retain(|finding| finding.severity == Severity::Error);
    findings
}
