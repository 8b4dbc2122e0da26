//! A single member that listens only at a loopback address, while the operator's machine runs an
//! etcd of its own.

use std::fs;

use etcdha_testbed::{Binaries, EtcdRelease};

use super::fixture::{Installed, assert_has, etcdha, shell};
use super::layouts::Layout;

#[test]
fn a_member_at_a_loopback_address_is_reached_on_its_host() {
    let cluster = Installed::new(Layout::Debian, 1);
    let hosts = &cluster.hosts;
    let (e1, operator) = (hosts.host("e1"), hosts.host("op"));
    let to_loopback = format!(
        "systemctl stop etcd; rm -r /var/lib/etcd/default
        sed -i 's|,http://127.0.0.1:2379||; s/{}/127.0.0.1/g' /etc/default/etcd
        systemctl start etcd",
        e1.address()
    );
    shell(e1, &to_loopback);
    cluster.etcdctl("e1", "put word only-on-e1");
    let program = Binaries::find().etcd(EtcdRelease::V3_5).unwrap();
    operator.install(&program).unwrap();
    let other = "systemd-run -p Type=notify /usr/local/bin/etcd --data-dir /var/tmp/other";
    shell(operator, other);

    etcdha(hosts, 0, "discover e1");
    assert_has(
        &fs::read_to_string(hosts.file("etcdha.yaml")).unwrap(),
        "127.0.0.1",
    );
    let has_word = |file: &str| {
        let snapshot = fs::read(hosts.file(file)).unwrap();
        String::from_utf8_lossy(&snapshot).contains("only-on-e1")
    };
    etcdha(hosts, 0, "snapshot save e1.db");
    assert!(has_word("e1.db"));
    etcdha(
        hosts,
        0,
        "snapshot save own.db --endpoints http://127.0.0.1:2379",
    );
    assert!(!has_word("own.db"));

    shell(e1, "systemctl stop etcd");
    etcdha(hosts, 1, "snapshot save none.db");
    assert!(!hosts.file("none.db").exists());
}
