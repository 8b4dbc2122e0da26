//! `certs renew-ca` and the rotation of etcd's CA, judged by etcdctl and OpenSSL.

use std::fs;
use std::net::TcpStream;
use std::process::Command;

use etcdha_pki::inspect::{CertificateFacts, certificates};
use etcdha_testbed::{Host, capture, run};

use super::{discovered, with_kills};
use crate::operator::expect_code;
use crate::support::json;
use crate::takeover::fixture::{Installed, NAMES, assert_has, etcdha, shell};
use crate::takeover::layouts::Layout;

pub(super) const PKI: &str = "/etc/etcd/pki";

pub(super) fn read(host: &Host, file: &str) -> Vec<CertificateFacts> {
    certificates(&fs::read(host.path(PKI).join(file)).unwrap()).unwrap()
}

/// Keeps a client's present files, as a program that etcdha does not know would.
pub(super) fn copy_client(host: &Host) {
    shell(host, &format!("cp -rT {PKI} /root/old"));
}

/// Whether that client gets in, with the CA of this directory.
fn old_client_works(host: &Host, trust: &str) -> bool {
    let pair = "/root/old/etcdctl-etcd-client";
    let line = format!(
        "/usr/local/bin/etcdctl --endpoints=https://127.0.0.1:2379 --cacert={trust}/ca.crt \
         --cert={pair}.crt --key={pair}.key get word"
    );
    host.run(&Vec::from_iter(line.split(' ')))
        .unwrap()
        .status
        .success()
}

pub(super) fn assert_rotated(cluster: &Installed, old: &CertificateFacts) {
    cluster.assert_word("first");
    for host in NAMES.map(|it| cluster.hosts.host(it)) {
        let [ca] = &read(host, "ca.crt")[..] else {
            panic!("several CAs")
        };
        assert!(!ca.public_key.same_key(&old.public_key) && read(host, "peer.crt").len() == 1);
        run(Command::new("openssl")
            .args(["verify", "-CAfile", "ca.crt", "peer.crt"])
            .current_dir(host.path(PKI)))
        .unwrap();
        shell(
            host,
            &format!(
                "test ! -e {PKI}/ca-rotation.pem; ! grep -r 'PRIVATE KEY' /var/lib/etcdha/receipts"
            ),
        );
    }
    assert!(!old_client_works(cluster.hosts.host("e2"), PKI));
    for key in ["server.key", "peer.key"] {
        shell(
            cluster.hosts.host("e2"),
            &format!("test \"$(sha256sum <{PKI}/{key})\" != \"$(sha256sum </root/old/{key})\""),
        );
    }
    etcdha(&cluster.hosts, 0, "certs renew e3 --yes");
    etcdha(&cluster.hosts, 0, "certs check");
}

#[test]
fn the_ca_is_renewed_and_rotated_whenever_that_is_killed() {
    let cluster = discovered(Layout::Etcdadm);
    let (hosts, e2) = (&cluster.hosts, cluster.hosts.host("e2"));
    let old = read(e2, "ca.crt").remove(0);
    copy_client(e2);
    with_kills(hosts, "certs renew-ca --validity 30y");
    let renewed = read(e2, "ca.crt");
    assert!(renewed[0].not_after > old.not_after && old_client_works(e2, "/root/old"));
    assert!(
        NAMES
            .iter()
            .all(|it| read(hosts.host(it), "ca.crt") == renewed)
    );
    assert_has(
        &etcdha(hosts, 0, "certs renew-ca --validity 30y"),
        "Nothing to do",
    );
    let e1 = hosts.host("e1");
    let old_key = fs::read(e1.path(PKI).join("ca.key")).unwrap();
    e2.write(&format!("{PKI}/ca.key"), "the key of something else")
        .unwrap();
    shell(e2, &format!("chmod 600 {PKI}/ca.key"));
    let plan = etcdha(hosts, 0, "certs rotate etcd-ca --dry-run");
    with_kills(hosts, "certs rotate etcd-ca");
    let kept = |host: &Host, file: &str| {
        let start = format!("{}:{PKI}/{file}.etcdha-before-", host.name());
        let (_, rest) = plan.split_once(&start).unwrap();
        fs::read(host.path(format!("{PKI}/{file}.etcdha-before-{rest:.8}"))).unwrap()
    };
    assert!(kept(e1, "ca.key") == old_key);
    assert!(kept(e2, "ca.key") == b"the key of something else");
    assert!(certificates(&kept(e1, "ca.crt")).unwrap() == renewed);
    shell(e2, &format!("rm {PKI}/ca.key"));
    assert_rotated(&cluster, &old);
}

#[test]
fn other_clients_get_time_and_a_lost_key_is_replaced() {
    let cluster = discovered(Layout::Etcdadm);
    let (hosts, e2) = (&cluster.hosts, cluster.hosts.host("e2"));
    let (old, other) = (
        read(e2, "ca.crt").remove(0),
        TcpStream::connect((e2.address6(), 2379)).unwrap(),
    );
    assert_has(
        &etcdha(hosts, 3, "certs rotate etcd-ca --yes"),
        &other.local_addr().unwrap().ip().to_string(),
    );
    drop(other);
    copy_client(e2);
    let e1 = hosts.host("e1");
    let openssl_pkey = |flags: &[&str], file: &str| {
        let mut command = Command::new("openssl");
        command
            .args(["pkey", "-in"])
            .arg(e1.path(PKI).join(file))
            .args(flags);
        capture(&mut command).unwrap().stdout
    };
    let encrypted = openssl_pkey(&["-aes256", "-passout", "pass:sesame"], "ca.key");
    e1.write(&format!("{PKI}/ca.key"), &encrypted).unwrap();
    shell(e1, &format!("chmod 600 {PKI}/ca.key"));
    let with_passphrase = |code, line: &str| {
        let arguments = Vec::from_iter(line.split(' '));
        let mut command = hosts.etcdha(&arguments);
        command.env("ETCDHA_CA_PASSPHRASE", "sesame");
        let output = expect_code(command, code, &arguments);
        output.stdout + &output.stderr
    };
    assert_has(
        &etcdha(hosts, 3, "certs rotate etcd-ca --yes"),
        "ETCDHA_CA_PASSPHRASE",
    );
    with_passphrase(0, "certs rotate etcd-ca --keep-old --yes");
    assert!(old_client_works(e2, "/root/old"));
    assert_has(
        &with_passphrase(0, "certs rotate etcd-ca --keep-old"),
        "Nothing to do",
    );
    assert_has(&with_passphrase(3, "certs renew --yes"), "[ca-rotating]");
    shell(
        e1,
        &format!("grep -q 'BEGIN ENCRYPTED' {PKI}/ca-rotation.pem"),
    );
    with_passphrase(0, "certs rotate etcd-ca --yes");
    shell(
        e1,
        &format!("grep -q 'BEGIN ENCRYPTED' {PKI}/ca.key && ! grep -r sesame /var/lib/etcdha"),
    );
    let new_key = openssl_pkey(&["-passin", "pass:sesame"], "ca.key");
    assert!(new_key.contains("BEGIN PRIVATE KEY"));
    e1.write(&format!("{PKI}/ca.key"), &new_key).unwrap();
    shell(e1, &format!("chmod 600 {PKI}/ca.key"));
    assert_rotated(&cluster, &old);

    let old = read(e2, "ca.crt").remove(0);
    copy_client(e2);
    shell(hosts.host("e1"), &format!("rm {PKI}/ca.key"));
    etcdha(hosts, 5, "certs rotate etcd-ca --yes");
    assert!(old_client_works(e2, PKI));
    etcdha(hosts, 0, "certs rotate etcd-ca --yes");
    assert_rotated(&cluster, &old);
}

#[test]
fn a_member_that_serves_another_certificate_is_found() {
    let cluster = discovered(Layout::Etcdadm);
    let hosts = &cluster.hosts;
    shell(
        hosts.host("e2"),
        "sed -i 's,/server[.],/peer.,' /etc/etcd/etcd.env",
    );
    let found = || {
        let output = capture(&mut hosts.etcdha(&["certs", "check", "-o", "json"])).unwrap();
        let report = json(&output.stdout);
        let findings = report["findings"].as_array().unwrap().iter();
        let rows = findings.map(|it| format!("{} {} {}", it["rule"], it["severity"], it["node"]));
        Vec::from_iter(rows).join("; ").replace('"', "")
    };
    assert_has(&found(), "P103 error e2");
    etcdha(hosts, 0, "member restart e2 --yes");
    assert!(!found().contains("P103"));
    let unchecked = "only the files were checked: etcd at";
    let report = || {
        capture(&mut hosts.etcdha(&["certs", "check"]))
            .unwrap()
            .stdout
    };
    assert!(!report().contains(unchecked));
    shell(hosts.host("e3"), "systemctl stop etcd");
    assert_has(&report(), unchecked);
}

#[test]
fn a_copy_of_the_ca_from_before_its_renewal_still_signs() {
    let cluster = discovered(Layout::Etcdadm);
    let hosts = &cluster.hosts;
    shell(hosts.host("e1"), &format!("cp -a {PKI} /root/backup"));
    etcdha(hosts, 0, "certs renew-ca --validity 30y --yes");
    let renewed = read(hosts.host("e2"), "ca.crt");
    let declared = fs::read_to_string(hosts.file("etcdha.yaml")).unwrap();
    let with_backup = declared.replace(&format!("e1:{PKI}/ca."), "e1:/root/backup/ca.");
    assert_ne!(declared, with_backup);
    hosts.operator().write("etcdha.yaml", &with_backup).unwrap();

    etcdha(hosts, 0, "certs renew e2 --new-key --yes");
    cluster.lose_data("e3");
    shell(hosts.host("e3"), &format!("rm -r {PKI}"));
    etcdha(hosts, 0, "member replace e3 --yes");
    cluster.assert_word("first");
    for name in NAMES {
        assert!(read(hosts.host(name), "ca.crt") == renewed, "{name}");
    }
}

#[test]
fn the_cas_for_clients_and_for_peers_are_rotated_one_by_one() {
    let cluster = discovered(Layout::Script);
    let hosts = &cluster.hosts;
    let e2 = hosts.host("e2");
    let both = || ["ca.crt", "peer-ca.crt"].map(|file| read(e2, file));
    let [for_clients, for_peers] = both();
    shell(e2, &format!("cp {PKI}/server.crt {PKI}/node-e2.pem"));
    let said = etcdha(hosts, 0, "certs rotate etcd-ca --yes");
    assert_has(
        &said,
        &format!("stop working with the old CA: e2:{PKI}/node-e2.pem."),
    );
    assert_has(&said, "run this again with --peers");
    assert!(!said.contains("kube"), "{said}");
    let [rotated, kept] = both();
    assert!(rotated != for_clients && kept == for_peers);
    shell(e2, &format!("rm {PKI}/node-e2.pem"));

    with_kills(hosts, "certs rotate etcd-ca --peers");
    let [kept, new] = both();
    assert!(kept == rotated && new.len() == 1 && !new[0].is_same_ca(&for_peers[0]));
    cluster.assert_word("first");
    etcdha(hosts, 0, "certs renew --yes");
    etcdha(hosts, 0, "certs check");
    run(Command::new("openssl")
        .args(["verify", "-CAfile", "peer-ca.crt", "peer.crt"])
        .current_dir(e2.path(PKI)))
    .unwrap();
}
