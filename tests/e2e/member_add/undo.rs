//! A growth that was killed is rolled back by `etcdha undo`, or finished by `etcdha resume`.

use etcdha_testbed::EtcdRelease;

use super::run::Run;
use crate::cluster::Cluster;

/// Runs `member add m2 m3` and kills it as this step begins.
fn kill_growth_at(cluster: &Cluster, step: &str) {
    let mut run = Run::start(cluster, &["member", "add", "m2", "m3", "--yes"]);
    run.wait_for(true, &[step]);
    run.kill();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_growth_is_undone_or_resumed() {
    let cluster = Cluster::single(EtcdRelease::V3_5).await.by_ssh();
    let writes = cluster.load(200).await;

    kill_growth_at(&cluster, "write etcd.yaml (existing, 2 members)");
    let dry = cluster.run_expecting(0, &["undo", "--dry-run"]);
    assert!(dry.stdout.contains("add learner"), "{}", dry.stdout);
    cluster.run_expecting(0, &["undo", "--yes"]);
    assert_eq!(cluster.roles(), ["m1:voter"]);
    let m2 = cluster.host("m2");
    assert!(!m2.path("/etc/kubernetes/manifests/etcd.yaml").exists());
    assert!(!m2.path("/etc/kubernetes/pki/etcd/server.key").exists());
    assert!(!m2.path("/var/lib/etcd/member").exists());
    let nothing = cluster.run_expecting(0, &["undo", "--yes"]);
    assert!(
        nothing.stderr.contains("Nothing to do"),
        "{}",
        nothing.stderr
    );

    kill_growth_at(&cluster, "promote m2");
    cluster.run_expecting(0, &["resume", "--yes"]);
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m3:voter"]);
    cluster.verify(&["m1", "m2", "m3"], &writes).await;

    let refused = cluster.run_expecting(3, &["undo", "--yes"]);
    assert!(
        refused.stderr.contains("[no-way-back]"),
        "{}",
        refused.stderr
    );
}
