//! A plain cluster gets mutual TLS while it serves.

use etcdha_testbed::{Binaries, EtcdRelease, Writer, WriterConfig, verify};

use super::fixture::{Installed, NAMES, assert_has, etcdha, shell};
use super::layouts::Layout;
use crate::guide::{Guide, words};
use crate::member_remove::run_with_kills_until;

#[tokio::test(flavor = "multi_thread")]
async fn on_an_old_release() {
    switch(&Installed::new(Layout::Debian, 3)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn on_a_release_that_serves_both_ways() {
    let cluster = Installed::new(Layout::Debian, 3);
    for host in NAMES.map(|name| cluster.hosts.host(name)) {
        host.install(&Binaries::find().etcd(EtcdRelease::V3_5).unwrap())
            .unwrap();
        shell(
            host,
            "mv /usr/local/bin/etcd /usr/bin; systemctl restart etcd",
        );
    }
    switch(&cluster).await;
}

async fn switch(cluster: &Installed) {
    let hosts = &cluster.hosts;
    etcdha(hosts, 0, "discover e1");
    // The flag takes the place of the variable with which the other tests accept this.
    assert_has(&etcdha(hosts, 5, "status --ignore no-drill"), "without TLS");
    etcdha(hosts, 2, "certs enable-tls --close-plain --yes");
    shell(hosts.host("e3"), "systemctl stop etcd");
    assert_has(
        &etcdha(hosts, 3, "certs enable-tls --yes"),
        "[member-unhealthy]",
    );
    shell(hosts.host("e3"), "systemctl start etcd");
    let plain = NAMES
        .map(|name| format!("http://{}:2379", hosts.host(name).address()))
        .to_vec();
    let mut config = WriterConfig::new(plain.clone(), None);
    config.rate = 10;
    let writer = Writer::start(config).await.unwrap();
    let page = Guide::read("start/existing-etcd.md");
    let enable = page.confirmed("certs enable-tls");
    let killed_at = run_with_kills_until(5, || hosts.etcdha(&words(&enable)));
    assert!(killed_at.len() > 8, "{killed_at:?}");
    let acked = writer.stop().acked;
    assert!(!acked.is_empty());
    verify::acked(&plain, None, &acked).await.unwrap();

    assert_has(&etcdha(hosts, 5, &enable), "--close-plain");
    etcdha(hosts, 0, &page.confirmed("certs enable-tls --close-plain"));
    etcdha(hosts, 0, &enable);
    assert_has(
        &etcdha(hosts, 0, "certs enable-tls --close-plain"),
        "Nothing to do",
    );
    let members = etcdha(hosts, 0, "member list -o json");
    assert!(!members.contains("http://"), "{members}");
    etcdha(
        hosts,
        1,
        &format!("status --timeout 1s --endpoints {}", plain.join(",")),
    );
    let anonymous = "/usr/local/bin/etcdctl --endpoints=https://127.0.0.1:2379 --cacert=/etc/etcd/pki/etcd/ca.crt get word";
    let with_pair = format!(
        "{anonymous} --cert=/etc/etcd/pki/etcd/server.crt --key=/etc/etcd/pki/etcd/server.key"
    );
    let read = |line: &str| {
        hosts
            .host("e2")
            .run(&Vec::from_iter(line.split(' ')))
            .unwrap()
            .stdout
    };
    assert_eq!([read(anonymous), read(&with_pair)], ["", "word\nfirst\n"]);

    let status = etcdha(hosts, 0, "status");
    assert!(!status.contains("differs"), "{status}");
}
