//! `member restart`.

use std::fs;

use super::{discovered, processes, with_kills};
use crate::takeover::fixture::{assert_has, edit, etcdha, shell};
use crate::takeover::layouts::Layout;

#[test]
fn members_restart_once_each_and_a_bad_setting_reaches_only_one() {
    let cluster = discovered(Layout::Kubeasz);
    let (hosts, before) = (&cluster.hosts, processes(&cluster.hosts));
    assert_has(
        &etcdha(hosts, 0, "member restart --settings"),
        "Nothing to do",
    );
    etcdha(hosts, 0, "member move-leader e1 --yes");
    let mut run = hosts.start(&["member", "restart", "--yes"]);
    run.wait_for(false, &["serves again", "e2"]);
    run.kill();
    let between = processes(hosts);
    assert!(
        between[0] == before[0] && between[1] != before[1],
        "the leader is last"
    );
    with_kills(hosts, "member restart");
    let after = processes(hosts);
    assert!(after[0] != before[0] && after[1] == between[1] && after[2] != before[2]);

    let unit =
        || fs::read_to_string(hosts.host("e2").path("/etc/systemd/system/etcd.service")).unwrap();
    let original = unit();
    edit(
        hosts,
        "etcdha.yaml",
        "auto-compaction-retention",
        "election-timeout",
    );
    assert_has(
        &etcdha(hosts, 1, "member restart --settings --wait 15s --yes"),
        "undone",
    );
    assert_eq!(unit(), original);
    assert_eq!(
        after
            .iter()
            .zip(processes(hosts))
            .filter(|(old, new)| *old != new)
            .count(),
        1
    );
    edit(
        hosts,
        "etcdha.yaml",
        "election-timeout",
        "auto-compaction-retention",
    );

    shell(hosts.host("e3"), "systemctl stop etcd");
    assert_has(
        &etcdha(hosts, 3, "member restart e2 --yes"),
        "[member-unhealthy]",
    );
    edit(hosts, "etcdha.yaml", "Bytes: 8Gi", "Bytes: 1Gi");
    etcdha(hosts, 0, "member restart --settings --yes");
    assert_has(&unit(), "--quota-backend-bytes=1073741824");
    assert_has(
        &etcdha(hosts, 0, "member restart --settings"),
        "Nothing to do",
    );
    cluster.assert_word("first");
}
