//! What earlier administrators leave behind: a flag from a rescue, an intermediate CA, a CA on a
//! host that has gone, and a cluster file of another group.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::process::Command;

use etcdha_pki::inspect::first_certificate;
use etcdha_pki::{CertificateAuthority, PrivateKey, pem_encode, reissue};
use etcdha_testbed::{Binaries, run};

use super::authority::{PKI, read};
use super::releases::install;
use super::{discovered, processes};
use crate::expiry::expire;
use crate::takeover::fixture::{Installed, NAMES, assert_has, edit, etcdha, shell};
use crate::takeover::layouts::Layout;

const LEAVES: [&str; 3] = ["server.crt", "peer.crt", "etcdctl-etcd-client.crt"];

#[test]
fn no_command_restarts_a_member_with_force_new_cluster() {
    let cluster = discovered(Layout::Etcdadm);
    let hosts = &cluster.hosts;
    let e3 = hosts.host("e3");
    let before = processes(hosts);
    shell(e3, "echo ETCD_FORCE_NEW_CLUSTER=true >>/etc/etcd/etcd.env");
    let assert_refused = |command: &str| {
        let refused = etcdha(hosts, 3, &format!("{command} --wait 20s --yes"));
        assert_has(&refused, "[lint-error]");
        assert_has(&refused, "from /etc/etcd/etcd.env");
    };
    let release = install(hosts, &Binaries::find().new_etcd().unwrap());
    assert_refused("member restart");
    assert_refused(&format!("etcd upgrade {release}"));
    assert_refused("certs renew-ca --validity 30y");
    assert_refused("certs rotate etcd-ca");

    // A renewal restarts etcd only if its CA has expired.
    let e1 = hosts.host("e1");
    let ca = fs::read_to_string(e3.path(PKI).join("ca.crt")).unwrap();
    expire(e3, &format!("{PKI}/ca.crt"), &e1.path(PKI).join("ca"));
    assert_refused("certs renew --all");
    assert_eq!(processes(hosts), before);

    e3.write(&format!("{PKI}/ca.crt"), &ca).unwrap();
    shell(e3, "sed -i /FORCE_NEW/d /etc/etcd/etcd.env");
    etcdha(hosts, 0, "member restart e3 --yes");
    cluster.assert_word("first");
}

#[test]
fn enabling_tls_checks_flags_and_cluster_file_first_and_edits_a_file_of_another_group() {
    let cluster = Installed::new(Layout::Debian, 1);
    let hosts = &cluster.hosts;
    etcdha(hosts, 0, "discover e1");
    let command = "certs enable-tls --allow-quorum-risk --yes";
    let e1 = hosts.host("e1");
    shell(e1, "echo ETCD_FORCE_NEW_CLUSTER=true >>/etc/default/etcd");
    assert_has(&etcdha(hosts, 3, command), "[lint-error]");
    shell(e1, "sed -i '$d' /etc/default/etcd");

    let file = hosts.file("etcdha.yaml");
    let operator = fs::metadata(&file).unwrap().uid();
    fs::set_permissions(&file, Permissions::from_mode(0o664)).unwrap();
    chown(&file, Some(0), Some(0)).unwrap();
    assert_has(&etcdha(hosts, 3, command), "[cluster-file-read-only]");
    assert!(!hosts.file("pki").exists());

    chown(&file, Some(operator), None).unwrap();
    assert_has(&etcdha(hosts, 5, command), "--close-plain");
    assert_has(&fs::read_to_string(&file).unwrap(), "peerTls: true");
    let edited = fs::metadata(&file).unwrap();
    assert_eq!((edited.uid(), edited.mode() & 0o777), (operator, 0o644));
}

/// Puts an intermediate CA between the root and the members' certificates, and names it in the
/// cluster file. The hosts still trust only the root.
fn insert_intermediate(cluster: &Installed) {
    let hosts = &cluster.hosts;
    let directory = hosts.host("e1").path(PKI);
    let line = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3000 \
                -subj /CN=issuing -CA ca.crt -CAkey ca.key -keyout issuing.key -out issuing.crt \
                -addext basicConstraints=critical,CA:TRUE";
    run(Command::new("openssl")
        .args(line.split_whitespace())
        .current_dir(&directory))
    .unwrap();
    fs::remove_file(directory.join("ca.key")).unwrap();
    let certificate = fs::read_to_string(directory.join("issuing.crt")).unwrap();
    let key = fs::read(directory.join("issuing.key")).unwrap();
    let key = PrivateKey::from_pem(&key, None).unwrap();
    let issuing = CertificateAuthority::from_pem(certificate.as_bytes(), key).unwrap();
    for name in NAMES {
        for leaf in LEAVES {
            let path = hosts.host(name).path(PKI).join(leaf);
            let old = first_certificate(&fs::read(&path).unwrap()).unwrap();
            let new = reissue(&old.der, &issuing, old.not_before..=old.not_after).unwrap();
            let new = pem_encode("CERTIFICATE", &new);
            fs::write(&path, format!("{}{certificate}", *new)).unwrap();
        }
    }
    let (old, new) = (format!("e1:{PKI}/ca."), format!("e1:{PKI}/issuing."));
    edit(hosts, "etcdha.yaml", &old, &new);
}

#[test]
fn members_under_an_intermediate_ca_are_renewed_and_replaced() {
    let cluster = discovered(Layout::Etcdadm);
    let hosts = &cluster.hosts;
    let e3 = hosts.host("e3");
    let root = read(e3, "ca.crt");
    let root_key = hosts.host("e1").path(PKI).join("ca.key");
    fs::copy(&root_key, root_key.with_file_name("root.key")).unwrap();
    insert_intermediate(&cluster);
    let old = read(e3, "peer.crt");
    let assert_intact = || {
        // etcdctl trusts only the root.
        cluster.assert_word("first");
        assert!(read(e3, "ca.crt") == root);
        let new = read(e3, "peer.crt");
        assert!(new[0].serial != old[0].serial);
        assert!(new[1..] == old[1..]);
    };
    etcdha(hosts, 0, "certs renew --yes");
    assert_intact();
    assert!(read(e3, "peer.crt")[0].subject == old[0].subject);

    // The old subject goes with the certificates, so the new ones have that of the templates.
    cluster.lose_data("e3");
    etcdha(hosts, 0, "member replace e3 --dry-run");
    shell(e3, &format!("rm -r {PKI}"));
    etcdha(hosts, 0, "member replace e3 --yes");
    assert_intact();

    // A move needs new certificates, too, and the root must not issue them.
    fs::rename(root_key.with_file_name("root.key"), &root_key).unwrap();
    edit(hosts, "etcdha.yaml", "/issuing.", "/ca.");
    let address = format!("{}1", e3.address6());
    shell(
        e3,
        &format!("ip address add {address}/64 dev eth0 nodad preferred_lft 0"),
    );
    let refused = etcdha(
        hosts,
        3,
        &format!("member update e3 --address {address} --yes"),
    );
    assert_has(&refused, "would drop its chain");
}

#[test]
fn a_copy_of_the_ca_serves_while_its_host_is_off_and_after_it_has_left() {
    let cluster = discovered(Layout::Etcdadm);
    let hosts = &cluster.hosts;
    let [e1, e2, e3] = NAMES.map(|name| hosts.host(name));
    let key = fs::read_to_string(e1.path(PKI).join("ca.key")).unwrap();
    e1.power_off().unwrap();
    let refused = etcdha(hosts, 3, "certs renew e2 --yes");
    assert_has(&refused, "no other node has a copy");
    e3.write(&format!("{PKI}/ca.key"), &key).unwrap();
    shell(e3, &format!("chmod 600 {PKI}/ca.key"));
    assert_has(
        &etcdha(hosts, 0, "certs renew e2 --yes"),
        "copy on e3 signs",
    );

    etcdha(hosts, 0, "member remove e1 --yes");
    expire(e2, &format!("{PKI}/server.crt"), &e3.path(PKI).join("ca"));
    let expired = read(e2, "server.crt");
    etcdha(hosts, 0, "certs renew --all --yes");
    assert!(read(e2, "server.crt")[0].not_after > expired[0].not_after);
    let old = read(e2, "ca.crt");
    etcdha(hosts, 0, "certs rotate etcd-ca --allow-quorum-risk --yes");
    assert!(!read(e2, "ca.crt")[0].is_same_ca(&old[0]));
    etcdha(hosts, 0, "certs renew --yes");
    etcdha(hosts, 0, "certs check");
    assert_eq!(cluster.etcdctl("e2", "get word"), "word\nfirst\n");
}
