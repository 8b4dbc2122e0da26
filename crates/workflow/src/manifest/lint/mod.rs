//! `lint`: reads manifests and the host files that they refer to, and runs the rules.
//!
//! Invariant: nothing is written, and what can't be read counts as unknown, never as wrong.

mod cluster;
mod files;
mod host;
mod settings;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

pub(crate) use cluster::lint_hosts;
use etcdha_host::files::FileError;
use etcdha_manifest::flags::Program;
use etcdha_manifest::lint::{LintFile, LintReport, lint, required_evidence};
use files::InputManifest;
use host::HostRoot;
use jiff::Timestamp;
pub use settings::SettingsKind;

/// What to lint.
#[derive(Clone, Debug)]
pub struct LintRequest {
    /// Files that set etcd's flags without being manifests.
    pub settings: Vec<(PathBuf, SettingsKind)>,
    /// Manifests, and directories of manifests.
    pub paths: Vec<PathBuf>,
    /// Where the hosts' files are.
    pub host_files: HostFiles,
    /// The current time.
    pub now: Timestamp,
}

/// Where to find the certificates and directories that the manifests refer to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostFiles {
    /// A manifest in `ROOT/etc/kubernetes/manifests` belongs to the host whose root is `ROOT`.
    /// Manifests elsewhere are checked against this machine, provided that they can all be one
    /// node's.
    Guess,
    /// Below this directory.
    Root(PathBuf),
    /// Don't read host files.
    Ignore,
}

/// Why nothing was linted.
#[derive(Debug, thiserror::Error)]
pub enum LintError {
    /// A manifest or directory can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// A file does not tell etcd's settings.
    #[error("{} can't be checked: {why}", path.display())]
    Settings { path: PathBuf, why: String },
    /// A directory holds neither etcd nor kube-apiserver.
    #[error("no manifest of etcd or kube-apiserver in {}", path.display())]
    NoManifests {
        /// The directory.
        path: PathBuf,
    },
}

/// Lints manifests, alone and against each other.
///
/// # Errors
/// A manifest can't be read. One that holds no pod is a finding, not an error.
pub fn lint_manifests(request: &LintRequest) -> Result<LintReport, LintError> {
    let named = match &request.host_files {
        HostFiles::Root(root) => Some(root.as_path()),
        HostFiles::Guess | HostFiles::Ignore => None,
    };
    let mut inputs = files::collect(&request.paths, named)?;
    let mut linted: Vec<LintFile> = inputs.iter_mut().filter_map(InputManifest::take).collect();
    let roots = roots(&inputs, &linted, &request.host_files);
    let wanted = required_evidence(&linted);
    for ((file, root), wanted) in linted.iter_mut().zip(roots).zip(wanted) {
        file.evidence.now = Some(request.now);
        if let Some(root) = root {
            host::gather(&root, &wanted, &mut file.evidence);
        }
    }
    let linted_paths = inputs.iter().map(InputManifest::absolute_path).collect();
    let mut neighbours = files::SiblingCache::default();
    for (file, inputs) in linted
        .iter_mut()
        .zip(inputs.iter().filter(|inputs| inputs.pod.is_ok()))
    {
        files::add_directory_evidence(inputs, file, &linted_paths, &mut neighbours);
    }
    let mut report = lint(&linted);
    for inputs in &inputs {
        if let Err(error) = &inputs.pod {
            report.push_unreadable(&inputs.display_name, error);
        }
    }
    // A unit in its usual place belongs to this machine.
    for (path, kind) in &request.settings {
        let is_installed =
            path.starts_with("/etc") || path.starts_with("/usr/lib") || path.starts_with("/lib");
        let root = named.or_else(|| is_installed.then_some(Path::new("/")));
        for finding in settings::lint(path, *kind, root)? {
            // A unit and its file of variables may both have been named.
            if !report.findings.contains(&finding) {
                report.findings.push(finding);
            }
        }
        report.files += 1;
    }
    Ok(report)
}

/// The root of each manifest's host, where it is known.
fn roots(
    inputs: &[InputManifest],
    linted: &[LintFile],
    options: &HostFiles,
) -> Vec<Option<HostRoot>> {
    let runs = |program: Program| {
        linted
            .iter()
            .filter(|file| program.container(&file.pod).is_some())
            .count()
    };
    let is_one_node = runs(Program::Etcd) <= 1 && runs(Program::Apiserver) <= 1;
    let readable = inputs.iter().filter(|inputs| inputs.pod.is_ok());
    readable
        .map(|inputs| match (options, inputs.root()) {
            (HostFiles::Ignore, _) => None,
            (HostFiles::Root(root), _) => Some(HostRoot::known(root)),
            (HostFiles::Guess, Some(root)) => Some(HostRoot::known(&root)),
            (HostFiles::Guess, None) => is_one_node.then(HostRoot::assume_local),
        })
        .collect()
}
