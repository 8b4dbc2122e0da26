//! The section `backup`.

use std::path::Path;

use super::GOOD;
use crate::{ClusterSpec, KeepSpec};

const RECIPIENT: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";

#[test]
fn a_backup_is_rendered_as_it_was_read_and_its_files_are_beside_the_cluster_file() {
    let full = format!(
        "{{location: s3://backups/prod, copies: [/var/backups/etcd], every: 30m, at: '02:05', \
         keep: {{last: 4, weekly: 8}}, recipients: [{RECIPIENT}], compress: zstd, continuous: true, \
         scratch: /var/tmp, metricsFile: /var/lib/metrics/etcdha.prom, store: {{region: eu, \
         endpoint: 'https://[fd00::1]:9000', style: host, ca: s3.crt, credentials: ./s3}}}}"
    );
    let mut spec = None;
    let bare = "{location: s3://backups/prod, unencrypted: true, keep: {last: 0}}";
    for section in ["{location: /var/backups/etcd}", bare, &full] {
        let read = ClusterSpec::parse(&format!("{GOOD}backup: {section}\n")).unwrap();
        for text in [read.spec.render(), read.spec.render_short()] {
            assert_eq!(ClusterSpec::parse(&text).unwrap().spec, read.spec, "{text}");
        }
        spec = Some(read.spec);
    }
    let mut spec = spec.unwrap();
    let document = serde_json::to_string(&spec.document()).unwrap();
    assert_eq!(ClusterSpec::parse(&document).unwrap().spec, spec);
    spec.resolve_paths(Path::new("/etc/etcdha"));
    let store = spec.backup.unwrap().store;
    assert_eq!(store.credentials.unwrap(), Path::new("/etc/etcdha/s3"));
    assert_eq!(store.ca.unwrap(), Path::new("/etc/etcdha/s3.crt"));
}

#[test]
fn each_wrong_value_gets_one_error_on_its_line() {
    let mistyped = format!("recipients: [{}]", RECIPIENT.replace('7', "8"));
    for (field, expected) in [
        ("every: 7h", "backup.every: \"7h\" is not valid"),
        ("at: '25:00'", "backup.at: \"25:00\" is not valid"),
        ("compress: xz", "backup.compress: \"xz\" is not valid"),
        ("keep: {last: -1}", "backup.keep.last: \"-1\" is not valid"),
        (
            "copies: [ftp://host/a]",
            "backup.copies[0]: \"ftp://host/a\"",
        ),
        ("copies: [backups]", "is not an absolute path"),
        ("copies: [/tmp/backups]", "is in a temporary directory"),
        ("copies: [s3://backups/prod]", "is named twice"),
        ("metricsFile: /a b/c", "has a blank"),
        (&mistyped, "is not a valid recipient"),
        ("recipients: [AGE-SECRET-KEY-1HUSH]", "is a secret key"),
        (
            "store: {endpoint: 'minio:9000'}",
            "is not the URL of a server",
        ),
        ("store: {style: dns}", "\"dns\" is unknown"),
    ] {
        let text = format!("{GOOD}backup:\n  location: s3://backups/prod\n  {field}\n");
        let mistakes = ClusterSpec::parse(&text).unwrap_err().mistakes;
        let [mistake] = &mistakes[..] else {
            panic!("{field}: {mistakes:?}");
        };
        assert!(mistake.message.contains(expected), "{mistake}");
        assert_eq!(mistake.position.unwrap().line, 9, "{mistake}");
        assert!(!format!("{mistake:?}").contains("HUSH"), "{mistake:?}");
    }
    let error = ClusterSpec::parse(&format!("{GOOD}backup: {{every: 1h}}\n")).unwrap_err();
    assert!(error.to_string().ends_with("backup.location is missing"));
}

#[test]
fn a_section_without_a_rule_has_the_usual_retention() {
    let read = |keep: &str| {
        let text = format!("{GOOD}backup: {{location: /var/backups/etcd{keep}}}\n");
        let spec = ClusterSpec::parse(&text).unwrap().spec;
        (spec.names_retention(), spec.backup.unwrap().keep)
    };
    assert_eq!(read(""), (false, KeepSpec::USUAL));
    assert_eq!(read(", keep: {}"), (false, KeepSpec::USUAL));
    assert_eq!(read(", keep: {last: 0}"), (true, KeepSpec::default()));
}
