//! Commands on a member's own host, where there is no cluster file.

use std::fs;

use crate::support::binary;
use crate::takeover::fixture::{Installed, NAMES, assert_has, shell};
use crate::takeover::layouts::Layout;

#[test]
fn one_of_three_members_needs_a_cluster_file_for_changes_but_not_for_checks() {
    let cluster = Installed::new(Layout::Etcdadm, 3);
    let e1 = cluster.hosts.host("e1");
    fs::copy(binary(), e1.path("/usr/local/bin/etcdha")).unwrap();
    let run = |command: &str| {
        let line = format!("cd /root; etcdha {command} 2>&1; echo exit $?");
        e1.check(&["sh", "-c", &line]).unwrap().stdout
    };
    for command in ["etcd defrag --force --yes", "certs renew --all --yes"] {
        let said = run(command);
        assert_has(&said, "this host is one of 3 members");
        assert_has(&said, "exit 2");
    }
    let pki = "/etc/etcd/pki";
    let by_endpoints = run(&format!(
        "etcd defrag --force --yes --endpoints https://127.0.0.1:2379 --cacert {pki}/ca.crt \
         --cert {pki}/peer.crt --key {pki}/peer.key"
    ));
    assert_has(&by_endpoints, "defragment 3 members");
    assert_has(&by_endpoints, "exit 0");
    let status = run("status");
    assert_has(&status, "tolerates 1 failure");
    assert_has(&status, "exit 0");
    assert_has(&run("certs check"), "Not checked: e2, e3");
    assert_has(&run("doctor"), "not checked on e2, e3");

    // The files of a first member name only itself, so its database has to tell of the others.
    for name in NAMES {
        shell(cluster.hosts.host(name), "systemctl stop etcd");
    }
    shell(
        e1,
        "sed -i '/^ETCD_INITIAL_CLUSTER=/s/,.*//' /etc/etcd/etcd.env",
    );
    assert_has(
        &run("certs renew --all --yes"),
        "this host is one of 3 members",
    );
}

#[test]
fn the_only_member_undoes_a_renewal_without_a_cluster_file() {
    let cluster = Installed::new(Layout::Etcdadm, 1);
    let e1 = cluster.hosts.host("e1");
    fs::copy(binary(), e1.path("/usr/local/bin/etcdha")).unwrap();
    let certificate = || fs::read(e1.path("/etc/etcd/pki/server.crt")).unwrap();
    let before = certificate();
    shell(e1, "cd /root; etcdha certs renew --yes");
    assert!(certificate() != before);
    shell(e1, "cd /root; etcdha undo --yes");
    assert!(certificate() == before);
}

#[test]
fn the_pause_of_the_only_member_is_part_of_the_question() {
    let cluster = Installed::new(Layout::Etcdadm, 1);
    let e1 = cluster.hosts.host("e1");
    fs::copy(binary(), e1.path("/usr/local/bin/etcdha")).unwrap();
    let run = |line: &str| {
        let line = format!("cd /root; {line} 2>&1 || echo exit $?");
        e1.check(&["sh", "-c", &line]).unwrap().stdout
    };
    let defrag = "etcdha etcd defrag --force";
    for unasked in ["--yes", "</dev/null"] {
        let refused = run(&format!("{defrag} {unasked}"));
        assert_has(&refused, "[quorum-at-risk]");
        assert_has(&refused, "exit 3");
    }
    assert_has(&run(&format!("{defrag} --dry-run")), "writes pause");
    // util-linux's script gives the command a terminal.
    let asked = run(&format!("echo y | script -qec '{defrag}' /dev/null"));
    assert_has(&asked, "although the cluster pauses meanwhile?");
    assert_has(&asked, "are defragmented");
}
