//! Hosts are checked and prepared by ssh, before anything runs there.

use std::path::PathBuf;

use etcdha_testbed::{Bed, BedConfig, Host, HostConfig};
use serde_json::Value;

use crate::operator;
use crate::support::PROGRAM;

const FORWARDING: &str = "/proc/sys/net/ipv4/ip_forward";
const SETTINGS: &str = "/etc/sysctl.d/90-etcdha-node.conf";

/// Two hosts and an operator's directory.
fn scene() -> (Bed, PathBuf) {
    let host = |name| {
        let host = HostConfig::named(name).private("/etc/sysctl.d");
        host.private("/etc/modules-load.d")
    };
    let config = BedConfig::new(PROGRAM).host(host("m1")).host(host("m2"));
    let bed = Bed::new(config).unwrap();
    let dir = bed.scratch().unwrap();
    operator::go_by_ssh(&dir, bed.hosts());
    let mut text = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
                    etcd: {version: 3.5.16}\nmembers:\n"
        .to_owned();
    for host in bed.hosts() {
        let (name, address, root) = (host.name(), host.address(), host.root());
        let root = root.display();
        text += &format!("- name: {name}\n  address: {address}\n  root: {root}\n");
    }
    operator::declare(&dir, bed.hosts(), &text);
    (bed, dir)
}

fn forwarding(host: &Host) -> String {
    let read = host.run(&["cat", FORWARDING]).unwrap();
    read.stdout.trim().to_owned()
}

/// The rules that a host breaks.
fn broken(report: &str, host: &str) -> Vec<String> {
    let report: Value = serde_json::from_str(report).unwrap();
    let findings = report["findings"].as_array().unwrap().iter();
    findings
        .filter(|finding| finding["node"] == host)
        .map(|finding| finding["rule"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn a_host_is_checked_prepared_and_put_back() {
    let (bed, dir) = scene();
    let m2 = bed.host("m2");
    let close = m2.run(&["sh", "-c", &format!("echo 0 >{FORWARDING}")]);
    assert!(close.unwrap().status.success());

    let check = ["node", "check", "-o", "json"];
    let found = operator::run_expecting(&dir, 5, &check).stdout;
    let m2_breaks = broken(&found, "m2");
    for rule in ["N006", "N014"] {
        assert!(m2_breaks.contains(&rule.to_owned()), "{rule}: {found}");
    }
    for rule in ["N009", "N011", "N012"] {
        assert!(!m2_breaks.contains(&rule.to_owned()), "{rule}: {found}");
    }
    let report: Value = serde_json::from_str(&found).unwrap();
    assert!(report["nodes"][1]["diskP99Milliseconds"].as_f64().unwrap() > 0.0);

    // A firewall between the two.
    bed.host("m1").partition(m2).unwrap();
    let cut = operator::run_expecting(&dir, 5, &check).stdout;
    for host in ["m1", "m2"] {
        assert!(broken(&cut, host).contains(&"N009".to_owned()), "{cut}");
    }
    bed.host("m1").reunite(m2).unwrap();

    operator::run_expecting(&dir, 0, &["node", "prepare", "--dry-run"]);
    assert_eq!(forwarding(m2), "0");
    operator::run_expecting(&dir, 0, &["node", "prepare", "--yes"]);
    assert_eq!(forwarding(m2), "1");
    assert!(m2.path(SETTINGS).exists());
    let again = operator::run_expecting(&dir, 0, &["node", "prepare", "--yes"]);
    assert!(again.stdout.contains("Nothing to do") || again.stderr.contains("Nothing to do"));
    let found = operator::run_expecting(&dir, 5, &check).stdout;
    for rule in ["N006", "N007"] {
        assert!(
            !broken(&found, "m2").contains(&rule.to_owned()),
            "{rule}: {found}"
        );
    }

    operator::run_expecting(&dir, 0, &["undo", "--yes"]);
    assert_eq!(forwarding(m2), "0");
    assert!(!m2.path(SETTINGS).exists());
}
