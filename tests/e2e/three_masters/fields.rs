//! Tries the fields of `tests/examples/fields.yaml` that `apply` refuses or that have no effect, and
//! asks `doctor` about each.

use etcdha_examples::fields::{Expected, Kind, cases};
use etcdha_testbed::capture;
use serde_json::Value;

use super::bare::bare;
use crate::kubernetes::masters::Masters;

/// The values of these fields need hosts, programs, files or backups that the test does not have.
const LEFT_OUT: [&str; 12] = [
    "ssh.",
    "members[].ssh",
    "members[].address",
    "members[].clientHost",
    "members[].peerHost",
    "apiserver.controlPlaneEndpoint",
    "frontend.",
    "backup.unencrypted",
    "etcd.image",
    "pki.ca.",
    "pki.templates",
    "pki.profile",
];

const KUBEADM: &str = "apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
networking: {dnsDomain: a}
";

/// Sets each field in turn for a dry run on a cluster that agrees with its file.
pub(crate) fn try_each_field(hosts: &Masters, kind: Kind) {
    let original = std::fs::read_to_string(hosts.file("etcdha.yaml")).unwrap();
    let start: Value = etcdha_model::yaml::from_str(&original).unwrap();
    hosts.operator().write("a.yaml", KUBEADM).unwrap();
    let mut failures = Vec::new();
    for case in cases() {
        let [expected, _] = case.expected(kind);
        if matches!(expected, Expected::Applied | Expected::NotSimulated)
            || LEFT_OUT.iter().any(|it| case.field.starts_with(it))
        {
            continue;
        }
        let file = case.file_with(&case.prepared(&start), Some(&case.values[0]));
        hosts
            .operator()
            .write("etcdha.yaml", &format!("{file:#}"))
            .unwrap();
        let ended = capture(&mut hosts.etcdha(&["apply", "--dry-run"])).unwrap();
        let said = format!("{}{}", ended.stdout, ended.stderr);
        let is_right = if expected == Expected::NoEffect {
            ended.status.success() && said.contains("Nothing to do")
        } else {
            !ended.status.success() && case.is_named_in(&said)
        };
        if !is_right {
            failures.push(format!("{}: expected {expected:?}\n{said}", case.field));
        }
        // An invalid file is wrong usage for every command.
        if ended.status.code() != Some(2) {
            let report = capture(&mut hosts.etcdha(&["doctor"])).unwrap().stdout;
            if report.contains("[setup-differs]") == (expected == Expected::NoEffect) {
                failures.push(format!(
                    "{}: doctor disagrees with\n{said}\n{report}",
                    case.field
                ));
            }
        }
    }
    hosts.operator().write("etcdha.yaml", &original).unwrap();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_field_that_is_not_applied_is_refused_by_name_or_has_no_effect() {
    let masters = &bare(&["m1"]);
    masters.run_expecting(0, &["apply", "--yes"]);
    try_each_field(masters, Kind::SingleMaster);
}
