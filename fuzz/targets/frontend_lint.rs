//! Lints a proxy configuration, on its own and against a copy on another host. Every finding must
//! point to a line that exists.

use etcdha_manifest::frontend::lint::{LintFile, lint};

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    let files = ["lb1/a.conf", "lb2/a.conf"].map(|name| LintFile {
        name: name.to_owned(),
        text: text.to_owned(),
    });
    let report = lint(&files, None);
    assert_eq!(report.checked.len() + report.unchecked.len(), files.len());
    let lines = text.lines().count().max(1);
    for finding in report.findings {
        assert!((1..=lines).contains(&finding.location.line), "{finding:?}");
    }
}
