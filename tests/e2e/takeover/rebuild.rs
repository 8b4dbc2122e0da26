//! An etcd without Kubernetes that another installer has set up comes back on bare hosts.

use std::fs;
use std::process::Command;

use etcdha_testbed::{run, wait};

use super::fixture::{Installed, NAMES, assert_has, etcdha, shell};
use super::layouts::{Layout, PEER_CA, SEPARATE_LOG, UNIT, key_of};
use crate::guide::words;
use crate::support::{TIMEOUT, json};

const RESTORE: &str = "restore backups/ --identity backup.key --yes";
pub(super) const REVOKED: &str = "/etc/etcd/pki/ca.crl";
const TOKEN_KEY: &str = "/etc/etcd/shared/token";

pub(super) fn discovered(layout: Layout) -> Installed {
    let cluster = Installed::new(layout, 3);
    etcdha(&cluster.hosts, 0, "discover e1");
    cluster
}

/// Makes `backup.key`, and returns its recipient.
pub(super) fn recipient(cluster: &Installed) -> String {
    let key = etcdha(&cluster.hosts, 0, "snapshot keygen backup.key -o json");
    json(&key)["recipient"].as_str().unwrap().to_owned()
}

pub(super) fn back_up(cluster: &Installed) {
    let save = format!("snapshot save backups/ --recipient {}", recipient(cluster));
    etcdha(&cluster.hosts, 0, &save);
}

/// Revokes the certificate that a member has as a client.
fn revoke_client(cluster: &Installed, name: &str) {
    let (hosts, e1) = (&cluster.hosts, cluster.hosts.host("e1"));
    let [.., client] = cluster.layout.certificates(hosts.host(name)).unwrap();
    let read = |path: &str| fs::read_to_string(hosts.host(name).path(path)).unwrap();
    e1.write("/root/stolen.crt", &read(&client)).unwrap();
    e1.write("/root/stolen.key", &read(&key_of(&client)))
        .unwrap();
    hosts
        .operator()
        .write("stolen.crt", &read(&client))
        .unwrap();
    etcdha(hosts, 0, &format!("certs renew {name} --new-key --yes"));
    etcdha(hosts, 0, "certs revoke stolen.crt --yes");
}

/// Asserts that every member rejects the certificate that was revoked last.
pub(super) fn assert_revoked(cluster: &Installed) {
    let e1 = cluster.hosts.host("e1");
    let [ca, ..] = cluster.layout.certificates(e1).unwrap();
    for host in NAMES.map(|name| cluster.hosts.host(name)) {
        let with_stolen_key = format!(
            "/usr/local/bin/etcdctl get word --command-timeout=2s --endpoints=https://{}:2379 \
             --cacert={ca} --cert=/root/stolen.crt --key=/root/stolen.key",
            host.address()
        );
        e1.check(&words(&with_stolen_key)).unwrap_err();
        shell(host, "journalctl -u etcd | grep revoked");
    }
}

/// Leaves only what is installed with etcd, and deletes the cluster file.
fn lose_everything(cluster: &Installed) {
    for name in NAMES {
        let script = format!(
            "systemctl disable --now etcd; rm -rf {UNIT} {SEPARATE_LOG} /etc/etcd /etc/etcd.env \
             /etc/ssl/etcd /etc/kubernetes /srv/etcd /var/lib/etcd/* /var/lib/etcdha \
             /usr/local/bin/etcd-start.sh; \
             [ ! -e /etc/default/etcd ] || sed -i '/By the installer/,$d' /etc/default/etcd; \
             systemctl daemon-reload"
        );
        shell(cluster.hosts.host(name), &script);
    }
    fs::remove_file(cluster.hosts.file("etcdha.yaml")).unwrap();
}

/// Asserts that the peer port of each member accepts a peer's certificate, and refuses a client's.
fn assert_only_peers_get_in(cluster: &Installed) {
    let e1 = cluster.hosts.host("e1");
    let [.., peer, client] = cluster.layout.certificates(e1).unwrap();
    for host in NAMES.map(|name| cluster.hosts.host(name)) {
        let url = cluster.layout.url(host, 2380);
        let list_members = |certificate: &str| {
            let key = key_of(certificate);
            let line =
                format!("curl -fsSk --http1.1 --cert {certificate} --key {key} {url}/members");
            e1.check(&words(&line))
        };
        list_members(&peer).unwrap();
        assert!(list_members(&client).is_err(), "{url} accepts a client");
    }
}

fn comes_back(cluster: &Installed) {
    etcdha(&cluster.hosts, 0, RESTORE);
    for host in NAMES.map(|name| cluster.hosts.host(name)) {
        let url = cluster.layout.url(host, 2379);
        assert_eq!(cluster.etcdctl_at(host, &url, "get word"), "word\nfirst\n");
    }
    // Only these members had a CA for peers, which kept clients out before the loss.
    if cluster.layout == Layout::Script {
        assert_only_peers_get_in(cluster);
    }
    etcdha(&cluster.hosts, 0, "status");
    cluster.hosts.assert_works();
}

fn rebuild(layout: Layout) {
    let cluster = discovered(layout);
    back_up(&cluster);
    lose_everything(&cluster);
    comes_back(&cluster);
}

#[test]
fn of_kubespray() {
    rebuild(Layout::Kubespray);
}

#[test]
fn of_kubeasz() {
    rebuild(Layout::Kubeasz);
}

#[test]
fn of_etcdadm() {
    rebuild(Layout::Etcdadm);
}

#[test]
fn of_debian() {
    let cluster = discovered(Layout::Debian);
    back_up(&cluster);
    lose_everything(&cluster);
    let packaged = ["/usr/lib/systemd/system/etcd.service", "/etc/default/etcd"];
    assert_has(&etcdha(&cluster.hosts, 3, RESTORE), &packaged.join(" or "));
    for name in NAMES {
        shell(
            cluster.hosts.host(name),
            &format!("mv {} /root", packaged.join(" ")),
        );
    }
    comes_back(&cluster);
}

#[test]
fn of_a_configuration_file() {
    rebuild(Layout::ConfigFile);
}

#[test]
fn with_a_ca_for_peers_a_revoked_client_and_a_key_for_tokens() {
    let cluster = discovered(Layout::Script);
    let hosts = &cluster.hosts;
    revoke_client(&cluster, "e1");
    // The cluster file does not know this flag.
    for host in NAMES.map(|name| hosts.host(name)) {
        shell(host, "mkdir -p /etc/etcd/shared");
        host.write(TOKEN_KEY, "only for this test").unwrap();
        let script = format!(
            "chmod 600 {TOKEN_KEY}; echo \
             ETCD_AUTH_TOKEN=jwt,priv-key={TOKEN_KEY},sign-method=HS256 >>/etc/etcd/etcd.env; \
             systemctl restart etcd"
        );
        shell(host, &script);
    }
    let shared =
        |name| [PEER_CA, REVOKED, TOKEN_KEY].map(|path| fs::read(hosts.host(name).path(path)).ok());
    let before = shared("e1");
    back_up(&cluster);
    lose_everything(&cluster);
    comes_back(&cluster);

    // A member that joins later needs the same files.
    cluster.lose_data("e3");
    hosts.host("e3").write(REVOKED, "an older list").unwrap();
    let refused = etcdha(hosts, 3, "member replace e3 --yes");
    assert_has(&refused, &format!("e3 has another {REVOKED} than e1"));
    shell(
        hosts.host("e3"),
        &format!("rm -r /etc/etcd/shared {REVOKED}"),
    );
    etcdha(hosts, 0, "member replace e3 --yes");
    for name in NAMES {
        let host = hosts.host(name);
        assert!(shared(name) == before, "{name} has other files");
        let variables = host
            .check(&["sh", "-c", "cat /proc/$(pgrep -x etcd)/environ"])
            .unwrap()
            .stdout;
        assert_has(&variables, &format!("PEER_TRUSTED_CA_FILE={PEER_CA}"));
        assert_has(&variables, TOKEN_KEY);
    }
    assert_revoked(&cluster);

    // The backup is outdated by the next revocation, and by another CA for peers.
    assert_has(&etcdha(hosts, 0, "snapshot list backups/"), "would survive");
    revoke_client(&cluster, "e2");
    etcdha(hosts, 0, "certs rotate etcd-ca --peers --yes");
    let verdict = etcdha(hosts, 0, "snapshot list backups/");
    assert_has(&verdict, &format!("its revocation list {REVOKED} is not"));
    assert_has(&verdict, "its etcd CA for peers is not");
}

/// Returns a cluster whose members read a revocation list.
pub(super) fn with_revocation_list() -> Installed {
    let cluster = discovered(Layout::Script);
    revoke_client(&cluster, "e1");
    cluster
}

#[test]
fn doctor_finds_a_backup_with_an_older_revocation_list_and_its_advice_works() {
    let cluster = with_revocation_list();
    let hosts = &cluster.hosts;
    let install = format!(
        "snapshot schedule install /var/backups/etcd --every 6h --recipient {} --yes",
        recipient(&cluster)
    );
    etcdha(hosts, 0, &install);
    let findings = || {
        let output = hosts.etcdha(&words("doctor -o json")).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    let outdated = format!("its revocation list {REVOKED} is not");

    revoke_client(&cluster, "e3");
    let before = findings();
    assert_has(&before, &outdated);
    assert_has(&before, "install the schedule again");

    etcdha(hosts, 0, &install);
    let after = findings();
    assert_has(&after, "it is stored on a host of the cluster");
    assert!(!after.contains(&outdated), "{after}");
}

#[test]
fn a_continuous_backup_has_the_latest_revocation() {
    let cluster = with_revocation_list();
    let (hosts, e2) = (&cluster.hosts, cluster.hosts.host("e2"));
    let install = format!(
        "snapshot schedule install /var/backups/etcd --every 6h --continuous --recipient {} --yes",
        recipient(&cluster)
    );
    etcdha(hosts, 0, &install);
    let wait_for_snapshot_after = |what: &str| {
        let log = || {
            e2.check(&words("journalctl -u etcdha-follow"))
                .unwrap()
                .stdout
        };
        let is_saved = || {
            log()
                .split_once(what)
                .is_some_and(|(_, it)| it.contains("is saved"))
        };
        wait::until_true("a snapshot", TIMEOUT * 2, is_saved).unwrap();
    };
    wait_for_snapshot_after("");
    revoke_client(&cluster, "e3");
    wait_for_snapshot_after(REVOKED);

    // Only e1 has the keys of the CAs, so those in this backup are the ones that the job carries.
    let (saved, copy) = (e2.path("/var/backups/etcd"), hosts.file("backups"));
    run(Command::new("cp").arg("-r").args([&saved, &copy])).unwrap();
    run(Command::new("chmod").args(["-R", "a+rX"]).arg(copy)).unwrap();
    lose_everything(&cluster);
    comes_back(&cluster);
    assert_revoked(&cluster);
}

#[test]
fn a_snapshot_from_after_a_loss_gets_the_files_of_an_earlier_one() {
    let cluster = with_revocation_list();
    let (hosts, e1) = (&cluster.hosts, cluster.hosts.host("e1"));
    let save = format!("snapshot save backups/ --recipient {}", recipient(&cluster));
    cluster.etcdctl("e1", "put word outdated");
    etcdha(hosts, 0, &save);
    cluster.etcdctl("e1", "put word first");
    revoke_client(&cluster, "e2");
    shell(e1, "mv /etc/etcd/pki/ca.key /root/ca.key");
    etcdha(hosts, 0, &save);
    // Only the snapshot in the middle has the new revocation list.
    shell(
        e1,
        &format!("cp {REVOKED} /root/whole; truncate -s 100 {REVOKED}"),
    );
    etcdha(hosts, 0, &save);
    shell(e1, &format!("cp /root/whole {REVOKED}"));

    let unchanged = etcdha(hosts, 0, "restore --files-only --yes");
    assert_has(&unchanged, "The key of etcd's CA is not at");
    etcdha(
        hosts,
        0,
        "snapshot extract backups/ --identity backup.key --out extracted",
    );
    let extracted = |path: &str| fs::read(hosts.file(&format!("extracted/etcd{path}"))).unwrap();
    assert!(extracted("/etc/etcd/pki/ca.key") == fs::read(e1.path("/root/ca.key")).unwrap());
    assert_eq!(extracted(REVOKED), fs::read(e1.path(REVOKED)).unwrap());
    let repaired = etcdha(hosts, 0, &format!("{RESTORE} --files-only"));
    assert_has(&repaired, "was saved without the key of etcd's CA");
    shell(e1, "cmp /etc/etcd/pki/ca.key /root/ca.key");

    // The data and the revocation list are those of the later snapshot.
    lose_everything(&cluster);
    comes_back(&cluster);
    assert_revoked(&cluster);
}

#[test]
fn a_backup_with_a_wrong_key_is_refused_before_any_change() {
    let cluster = discovered(Layout::Etcdadm);
    let e1 = cluster.hosts.host("e1");
    shell(e1, "cd /etc/etcd/pki; cp server.key ca.key");
    back_up(&cluster);
    lose_everything(&cluster);
    assert_has(&etcdha(&cluster.hosts, 3, RESTORE), "[backup-incomplete]");
    assert!(!e1.path("/etc/etcd").exists());
    let advised = "snapshot verify backups/ --identity backup.key";
    assert_has(&etcdha(&cluster.hosts, 5, advised), "does not belong");
}

#[test]
fn what_the_backup_lacks_is_named_and_can_be_supplied() {
    let cluster = discovered(Layout::Script);
    let hosts = &cluster.hosts;
    let script = format!(
        "echo ETCD_AUTH_TOKEN=jwt,priv-key={TOKEN_KEY},sign-method=HS256 >>/etc/etcd/etcd.env; \
         mkdir /etc/etcd/shared; touch {TOKEN_KEY}; rm -f {}",
        key_of(PEER_CA)
    );
    for name in NAMES {
        shell(hosts.host(name), &script);
    }
    back_up(&cluster);
    lose_everything(&cluster);
    for name in NAMES {
        let refused = etcdha(hosts, 3, RESTORE);
        assert_has(&refused, &format!("{name}:{TOKEN_KEY}"));
        assert_has(&refused, "put your own copy");
        hosts
            .host(name)
            .write(TOKEN_KEY, "only for this test")
            .unwrap();
    }
    let plan = etcdha(hosts, 0, &RESTORE.replace("--yes", "--dry-run"));
    assert_has(&plan, "CA for peers, and the backup lacks its key");
    comes_back(&cluster);
}
