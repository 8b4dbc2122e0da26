//! Lints a pod, on its own and against a copy on another node. Every finding must point to a
//! position that exists.

use etcdha_manifest::lint::{LintFile, lint, required_evidence};
use etcdha_manifest::pod::StaticPod;

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    let Ok(pod) = StaticPod::parse(text.as_bytes()) else {
        return;
    };
    let files = [
        LintFile::new("m1/etcd.yaml", pod.clone()),
        LintFile::new("m2/etcd.yaml", pod),
    ];
    let _ = required_evidence(&files);
    let report = lint(&files);
    assert_eq!(report.files, files.len());
    // Any YAML line break ends a line, and an empty file has one line.
    let lines = 1 + text.matches(['\n', '\r']).count();
    for finding in report.findings {
        assert!((1..=lines).contains(&finding.location.line), "{finding:?}");
        assert!(finding.location.column >= 1, "{finding:?}");
    }
}
