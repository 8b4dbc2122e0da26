//! What etcdha reports about a running cluster can still be read by a program that was written for
//! an earlier release. The tests in `tests/cli` do the same for all that needs no cluster.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::Stdio;

use etcdha_testbed::documents::ensure_keeps_shape;
use etcdha_testbed::{capture, wait};
use rustix::process::{Pid, Signal, kill_process};

use crate::kubernetes::masters::Masters;
use crate::support::{TIMEOUT, json};
use crate::takeover::fixture::{Installed, etcdha};
use crate::takeover::layouts::Layout;

/// Each command, and the file with what it has printed in the release.
const DOCUMENTS: [(&str, &str); 5] = [
    ("certs check", "certs-check.json"),
    ("doctor", "doctor.json"),
    ("member list", "member-list.json"),
    ("node check", "node-check.json"),
    ("status", "status.json"),
];

#[test]
fn documents_and_metrics_keep_the_fields_of_a_release() {
    let cluster = Installed::new(Layout::Kubespray, 3);
    let hosts = &cluster.hosts;
    cluster.assert_word("first");
    etcdha(hosts, 0, "discover e1");
    let schedule = "snapshot schedule install --as systemd /var/backups/etcd --continuous --yes";
    etcdha(hosts, 0, schedule);
    for (command, file) in DOCUMENTS {
        let arguments: Vec<_> = command.split(' ').chain(["-o", "json"]).collect();
        // The exit code depends on the machine: its disk may be too slow for etcd.
        let output = capture(&mut hosts.etcdha(&arguments)).unwrap();
        assert!(matches!(output.status.code(), Some(0 | 5)), "{output:?}");
        for release in ["cc048fb", "6e32a43"] {
            ensure_keeps_shape(&format!("{release}/output/{file}"), &json(&output.stdout)).unwrap();
        }
    }

    let mut released = series(include_str!("../released/cc048fb/output/exporter.prom"));
    released.extend(series(include_str!(
        "../released/6e32a43/output/exporter.prom"
    )));
    assert!(released.len() > 10, "{released:?}");
    let served = series(&scrape(hosts));
    let gone: Vec<_> = released.difference(&served).collect();
    assert!(gone.is_empty(), "{gone:?} are not among {served:?}");
}

fn scrape(hosts: &Masters) -> String {
    let mut command = hosts.etcdha(&["exporter"]);
    let log = hosts.file("exporter.log");
    command.stderr(File::create(&log).unwrap());
    let mut exporter = command.stdout(Stdio::null()).spawn().unwrap();
    let metrics = wait::until("the exporter's first check", TIMEOUT, || {
        let curl = ["curl", "-fsS", "http://127.0.0.1:9379/metrics"];
        let text = hosts.host("op").check(&curl)?.stdout;
        anyhow::ensure!(text.contains("etcdha_member_up"), "{text}");
        Ok(text)
    });
    // systemd stops a service this way, and counts any other exit code as a failure.
    kill_process(Pid::from_child(&exporter), Signal::TERM).unwrap();
    let (status, metrics) = (exporter.wait().unwrap(), metrics.unwrap());
    let printed = fs::read_to_string(log).unwrap();
    assert_eq!(status.code(), Some(0), "{printed}");
    assert!(printed.contains("The exporter has stopped."), "{printed}");
    metrics
}

/// Returns each metric with each of its labels, such as `etcdha_member_up member`.
fn series(metrics: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for line in metrics.lines().filter(|line| line.starts_with("etcdha_")) {
        let (name, labels) = line.split_once('{').unwrap();
        for label in labels.split("\",") {
            let (label, _) = label.split_once('=').unwrap();
            found.insert(format!("{name} {label}"));
        }
    }
    found
}
