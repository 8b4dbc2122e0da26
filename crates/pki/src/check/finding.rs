//! Runs all rules over a request and returns what they found, in a fixed order.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use etcdha_model::NodeName;
use serde::{Deserialize, Serialize};

use super::pairs::Node;
use super::rule::Rule;
use super::tree::CheckRequest;
use super::{authority, compare, files, leaf, pair_files, quality};

pub use etcdha_model::Severity;

/// A rule violation. An error fails or is unsafe today; a warning will fail, or is not as it should
/// be.
pub type Finding = etcdha_model::Finding<Rule, Location>;

/// The file of a finding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    /// The node, or `None` if a directory was checked on its own.
    pub node: Option<NodeName>,
    /// The file.
    pub path: PathBuf,
    /// The line in the file, if the finding is about a specific one.
    pub line: Option<usize>,
}

/// A borrowed [`Location`].
#[derive(Clone, Copy, Debug)]
pub(super) struct FileLocation<'a> {
    pub(super) node: Option<&'a NodeName>,
    pub(super) path: &'a Path,
    pub(super) line: Option<usize>,
}

impl FileLocation<'_> {
    /// Builds a shell command about this file. `command` gets the path as its host knows it. If
    /// the file is shown as `HOST:/PATH`, the result says where to run the command.
    pub(super) fn command(&self, command: impl FnOnce(&str) -> String) -> String {
        let shown = self.path.display().to_string();
        match shown
            .split_once(":/")
            .filter(|(host, _)| !host.contains('/'))
        {
            Some((host, path)) => format!("on {host}: {}", command(&format!("/{path}"))),
            None => command(&shown),
        }
    }
}

/// Collects findings.
#[derive(Debug, Default)]
pub(super) struct Findings(pub(super) Vec<Finding>);

impl Findings {
    pub(super) fn error(&mut self, rule: Rule, at: FileLocation<'_>, message: String, fix: String) {
        self.push(Severity::Error, rule, at, message, fix);
    }

    pub(super) fn warning(
        &mut self,
        rule: Rule,
        at: FileLocation<'_>,
        message: String,
        fix: String,
    ) {
        self.push(Severity::Warning, rule, at, message, fix);
    }

    pub(super) fn push(
        &mut self,
        severity: Severity,
        rule: Rule,
        at: FileLocation<'_>,
        message: String,
        fix: String,
    ) {
        self.0.push(Finding {
            rule,
            severity,
            location: Location {
                node: at.node.cloned(),
                path: at.path.to_owned(),
                line: at.line,
            },
            message,
            fix,
        });
    }
}

/// Reports every defect. Findings are grouped by node, in the request's order, then sorted by path
/// and rule.
pub fn check(request: &CheckRequest) -> Vec<Finding> {
    let nodes: Vec<Node<'_>> = request.nodes.iter().map(Node::read).collect();
    let mut all = Vec::new();
    let mut across: HashMap<_, Vec<Finding>> = HashMap::new();
    for finding in compare::check(&nodes, request).0 {
        let node = finding.location.node.clone();
        across.entry(node).or_default().push(finding);
    }
    for node in &nodes {
        let mut findings = Findings::default();
        files::check(node, &mut findings);
        pair_files::check(node, &mut findings);
        let trusted = node.trusted(request);
        authority::check(node, &mut findings);
        leaf::check(node, &trusted, &mut findings);
        quality::check(node, request, &mut findings);
        let mut own = findings.0;
        own.extend(across.remove(&node.tree.node).into_iter().flatten());
        own.sort_by(|a, b| {
            (&a.location.path, a.rule, a.location.line).cmp(&(
                &b.location.path,
                b.rule,
                b.location.line,
            ))
        });
        all.extend(own);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_names_the_host_apart_from_the_path() {
        for (shown, expected) in [
            ("m3:/pki/a.crt", "on m3: chmod /pki/a.crt"),
            ("root@[::1]:/pki/a.crt", "on root@[::1]: chmod /pki/a.crt"),
            ("/mnt/a:/pki/a.crt", "chmod /mnt/a:/pki/a.crt"),
            ("pki/a.crt", "chmod pki/a.crt"),
        ] {
            let at = FileLocation {
                node: None,
                path: Path::new(shown),
                line: None,
            };
            assert_eq!(at.command(|path| format!("chmod {path}")), expected);
        }
    }
}
