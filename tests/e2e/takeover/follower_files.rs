//! The changes of its host's files for which a follower saves a snapshot.

use etcdha_testbed::{Host, wait};

use super::fixture::{Installed, etcdha, shell};
use super::layouts::{Layout, UNIT};
use super::rebuild::{discovered, recipient};
use crate::guide::words;
use crate::support::TIMEOUT;

const SETTINGS: &str = "/etc/etcd/etcd.env";
const KEY: &str = "/etc/etcd/pki/ca.key";

/// Runs a script, and returns what the follower logs until it has saved a snapshot for `file`.
fn until_saved(host: &Host, script: &str, file: &str) -> String {
    let log = || {
        host.check(&words("journalctl -u etcdha-follow -o cat"))
            .unwrap()
            .stdout
    };
    let start = log().len();
    shell(host, script);
    let is_saved = || {
        log()[start..]
            .split_once(file)
            .is_some_and(|(_, it)| it.contains("is saved"))
    };
    wait::until_true(&format!("a snapshot for {file}"), TIMEOUT, is_saved).unwrap();
    log().split_off(start)
}

/// Returns a cluster whose follower on e1 looks at its files about once a second.
fn followed() -> Installed {
    let cluster = discovered(Layout::Etcdadm);
    let faster = "[Service]\nEnvironment=ETCDHA_SEGMENT_EVERY=200ms\n";
    let drop_in = "/etc/systemd/system/etcdha-follow.service.d/faster.conf";
    cluster.hosts.host("e1").write(drop_in, faster).unwrap();
    let install = format!(
        "snapshot schedule install /var/backups/etcd --every 6h --continuous --recipient {} --yes",
        recipient(&cluster)
    );
    etcdha(&cluster.hosts, 0, &install);
    cluster
}

#[test]
fn a_file_that_keeps_changing_waits_and_one_that_returns_is_saved() {
    let cluster = followed();
    let e1 = cluster.hosts.host("e1");
    let edit = |path: &str| format!("echo '# edited' >>{path}");
    for _ in 0..4 {
        until_saved(e1, &edit(SETTINGS), SETTINGS);
    }
    let script = format!("{}; mv {KEY} /root; {}", edit(SETTINGS), edit(UNIT));
    let log = until_saved(e1, &script, UNIT);
    assert!(!log.contains(SETTINGS), "{log}");

    until_saved(e1, &format!("mv /root/ca.key {KEY}"), KEY);
}
