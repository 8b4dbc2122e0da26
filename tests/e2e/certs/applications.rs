//! An etcd without Kubernetes compacts, keeps applications from its peer port, and enforces its list.

use etcdha_testbed::capture;

use crate::etcd_only::empty_hosts;
use crate::kubernetes::masters::Masters;
use crate::takeover::fixture::{assert_has, edit, etcdha, shell};

const APPLY: &str = "apply --yes --install-etcd etcd";

/// Returns true if a port of a member answers an application.
fn answers(hosts: &Masters, application: &str, member: &str, port: u16) -> bool {
    let (files, address) = (
        format!("pki/clients/{application}"),
        hosts.host(member).address(),
    );
    let script = format!(
        "printf 'GET /version HTTP/1.0\\r\\n\\r\\n' | timeout 20 openssl s_client -quiet \
         -cert {files}/client.crt -key {files}/client.key -connect {address}:{port}"
    );
    let ended = capture(hosts.operator().command("sh").args(["-c", &script])).unwrap();
    ended.stdout.contains("etcdserver")
}

fn assert_has_defaults(hosts: &Masters, members: &[&str]) {
    for member in members {
        assert!(answers(hosts, "shop", member, 2379));
        assert!(!answers(hosts, "shop", member, 2380));
        let compacts = "grep -az ETCD_AUTO_COMPACTION_RETENTION=1h /proc/$(pgrep -x etcd)/environ";
        shell(hosts.host(member), compacts);
    }
    etcdha(hosts, 0, "doctor");
}

#[test]
fn a_new_etcd_keeps_its_defaults_and_its_revocations_through_every_change() {
    let hosts = &empty_hosts(&["e1", "e2", "e3", "e4"]);
    etcdha(hosts, 0, APPLY);
    etcdha(hosts, 0, "certs gen --client billing --client shop");
    assert_has_defaults(hosts, &["e1", "e2", "e3"]);

    assert!(answers(hosts, "billing", "e2", 2379));
    etcdha(
        hosts,
        0,
        "certs revoke pki/clients/billing/client.crt --yes",
    );
    etcdha(hosts, 0, "certs renew --new-key --yes");
    etcdha(hosts, 5, "certs rotate etcd-ca --yes");
    assert!(!answers(hosts, "billing", "e2", 2379));
    etcdha(hosts, 0, "certs rotate etcd-ca --yes");

    etcdha(hosts, 0, "certs gen --client billing --force --yes");
    etcdha(
        hosts,
        0,
        "certs revoke pki/clients/billing/client.crt --yes",
    );
    let e4 = hosts.host("e4").address();
    edit(
        hosts,
        "etcdha.yaml",
        "- name: e3\n",
        &format!("- {{name: e4, address: {e4}, ssh: {e4}}}\n  - name: e3\n    state: absent\n"),
    );
    etcdha(hosts, 0, APPLY);
    let lose_data = "systemctl stop etcd; rm -r /var/lib/etcd/member";
    shell(hosts.host("e2"), lose_data);
    etcdha(hosts, 0, "member replace e2 --yes");
    assert_has_defaults(hosts, &["e1", "e2", "e4"]);
    for member in ["e1", "e2", "e4"] {
        assert!(!answers(hosts, "billing", member, 2379));
    }
}

#[test]
fn the_advice_of_doctor_gives_an_etcd_the_defaults_that_it_lacks() {
    let hosts = &empty_hosts(&["e1", "e2", "e3"]);
    etcdha(hosts, 0, APPLY);
    // Without these flags and the name, the members are as 0.4.0 has made them.
    let file = std::fs::read_to_string(hosts.file("etcdha.yaml")).unwrap();
    let flags = file
        .lines()
        .find(|line| line.contains("peer.etcdha.invalid"));
    edit(hosts, "etcdha.yaml", flags.unwrap(), "");
    etcdha(hosts, 0, "apply --yes");
    etcdha(hosts, 0, "certs renew --yes");
    etcdha(hosts, 0, "certs gen --client shop");
    assert!(answers(hosts, "shop", "e1", 2380));
    assert_has(&etcdha(hosts, 0, "apply --yes"), "Nothing to do");

    let found = etcdha(hosts, 5, "doctor");
    for part in [
        "no member compacts",
        "the peer port accepts",
        "etcdha member restart --settings",
    ] {
        assert_has(&found, part);
    }
    etcdha(hosts, 0, "member restart --settings --yes");
    assert_has_defaults(hosts, &["e1", "e2", "e3"]);
    // The backups carry the cluster file, which has the flags now.
    etcdha(hosts, 0, "snapshot schedule install --yes");
    assert_has(&etcdha(hosts, 0, "apply --yes"), "Nothing to do");
}
