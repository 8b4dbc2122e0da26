//! A single member that has started with its database, but without its log.

use std::fs;

use etcdha_testbed::{EtcdRelease, wait};

use crate::cluster::Cluster;
use crate::support::{TIMEOUT, bed};
use crate::takeover::fixture::assert_has;

#[tokio::test(flavor = "multi_thread")]
async fn it_is_not_healthy_and_the_advice_keeps_its_data() {
    let cluster = Cluster::on(bed(["m1"]), EtcdRelease::V3_5).await;
    let m1 = cluster.host("m1");
    // The member skips as many entries of its new log as the old one had. Each load is one.
    for _ in 0..60 {
        cluster.load(1).await;
    }
    let writes = cluster.load(200).await;
    // etcd commits its database before it sends a snapshot.
    cluster.run_expecting(0, &["snapshot", "save", "before.db"]);
    m1.kill_all();
    fs::remove_dir_all(m1.path("/var/lib/etcd/member/wal")).unwrap();
    m1.start().unwrap();

    let status = wait::until("etcd to answer reads", TIMEOUT, || {
        let status = cluster.run(&["status"]);
        anyhow::ensure!(status.stdout.contains("leader"), "{status:?}");
        Ok(status)
    })
    .unwrap();
    assert_eq!(status.status.code(), Some(5), "{}", status.stdout);
    assert_has(&status.stdout, "carries out no write");

    cluster.run_expecting(0, &["snapshot", "save", "etcd.db"]);
    cluster.run_expecting(0, &["restore", "etcd.db", "--replace-running", "--yes"]);
    cluster.wait_healthy();
    cluster.assert_has_writes("m1", &writes).await;
    cluster.load(1).await;
}
