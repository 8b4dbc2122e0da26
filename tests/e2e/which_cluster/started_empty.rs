//! kubeadm's first member starts on an empty disk and bootstraps its cluster again: same IDs, a
//! quorum of one, and no data.

use std::fs;

use etcdha_testbed::{EtcdRelease, wait};

use crate::cluster::Cluster;
use crate::member_remove::assert_retired;
use crate::support::TIMEOUT;

#[tokio::test(flavor = "multi_thread")]
async fn a_member_on_its_own_counts_as_down() {
    let cluster = Cluster::single(EtcdRelease::V3_5).await;
    cluster.run_expecting(0, &["member", "add", "m2", "m3", "--no-restart", "--yes"]);
    cluster.run_expecting(0, &["member", "move-leader", "m2", "--yes"]);
    let m1 = cluster.host("m1");
    // A leader that reaches it may take it back, or make it crash.
    for other in ["m2", "m3"] {
        cluster.host(other).partition(m1).unwrap();
    }
    m1.kill_all();
    fs::remove_dir_all(m1.path("/var/lib/etcd/member")).unwrap();
    m1.start().unwrap();
    let own = format!("--endpoints={}", cluster.endpoints(&["m1"])[0]);
    wait::until_true("m1 to serve", TIMEOUT, || {
        cluster.run(&["member", "list", &own]).status.success()
    })
    .unwrap();

    let status = cluster.run_expecting(5, &["status"]).stdout;
    assert!(status.contains("cluster of its own"), "{status}");
    let refused = cluster.run_expecting(
        3,
        &["member", "remove", "m2", "--allow-quorum-risk", "--yes"],
    );
    assert!(
        refused.stderr.contains("all writes would end"),
        "{refused:?}"
    );
    cluster.run_expecting(0, &["member", "remove", "m1", "--yes"]);
    assert_retired(m1);
    assert_eq!(cluster.roles(), ["m2:voter", "m3:voter"]);
}
