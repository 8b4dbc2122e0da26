//! An etcd without Kubernetes that another installer has set up comes back on bare hosts.

use std::fs;

use super::fixture::{Installed, NAMES, assert_has, etcdha, shell};
use super::layouts::{Layout, PEER_CA, SEPARATE_LOG, UNIT, key_of};
use crate::guide::words;
use crate::support::json;

const RESTORE: &str = "restore backups/ --identity backup.key --yes";
const REVOKED: &str = "/etc/etcd/shared/ca.crl";
const TOKEN_KEY: &str = "/etc/etcd/shared/token";

fn discovered(layout: Layout) -> Installed {
    let cluster = Installed::new(layout, 3);
    etcdha(&cluster.hosts, 0, "discover e1");
    cluster
}

fn back_up(cluster: &Installed) {
    let hosts = &cluster.hosts;
    let key = json(
        &hosts
            .run_expecting(0, &words("snapshot keygen backup.key -o json"))
            .stdout,
    );
    let recipient = key["recipient"].as_str().unwrap();
    etcdha(
        hosts,
        0,
        &format!("snapshot save backups/ --recipient {recipient}"),
    );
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

fn comes_back(cluster: &Installed) {
    etcdha(&cluster.hosts, 0, RESTORE);
    for host in NAMES.map(|name| cluster.hosts.host(name)) {
        let url = cluster.layout.url(host, 2379);
        assert_eq!(cluster.etcdctl_at(host, &url, "get word"), "word\nfirst\n");
    }
    etcdha(&cluster.hosts, 0, "status");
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
    let (hosts, e1) = (&cluster.hosts, cluster.hosts.host("e1"));
    let [ca, .., client] = cluster.layout.certificates(e1).unwrap();
    shell(
        e1,
        &format!(
            "cp {client} /root/stolen.crt; cp {} /root/stolen.key",
            key_of(&client)
        ),
    );
    let stolen = fs::read_to_string(e1.path(&client)).unwrap();
    hosts.operator().write("stolen.crt", &stolen).unwrap();
    etcdha(hosts, 0, "certs renew e1 --new-key --yes");
    etcdha(hosts, 0, "certs revoke stolen.crt --yes");
    // The cluster file does not know these flags.
    for host in NAMES.map(|name| hosts.host(name)) {
        host.write(TOKEN_KEY, "only for this test").unwrap();
        fs::copy(e1.path("/etc/etcd/pki/ca.crl"), host.path(REVOKED)).unwrap();
        let script = format!(
            "chmod 600 {TOKEN_KEY}; printf '%s\\n' ETCD_CLIENT_CRL_FILE={REVOKED} \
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
    shell(hosts.host("e3"), "rm -r /etc/etcd/shared");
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
        let with_stolen_key = format!(
            "/usr/local/bin/etcdctl get word --command-timeout=2s --endpoints=https://{}:2379 \
             --cacert={ca} --cert=/root/stolen.crt --key=/root/stolen.key",
            host.address()
        );
        e1.check(&words(&with_stolen_key)).unwrap_err();
    }
    shell(e1, "journalctl -u etcd | grep revoked");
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
         rm -f {}",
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
