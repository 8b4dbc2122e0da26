//! etcd 3.4 lists members without consulting a quorum, and returns no hash for the revision at
//! which it was compacted.

use etcdha_testbed::EtcdRelease;

use super::fixture::etcdctl;
use crate::cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_3_4_grows_and_its_survivor_is_saved() {
    let cluster = Cluster::single(EtcdRelease::V3_4).await;
    let writes = cluster.load(10).await;
    // Compact at the newest revision: nothing has been written since.
    let newest = writes.last().unwrap().revision.to_string();
    etcdctl(&cluster, EtcdRelease::V3_4, &["compact", &newest]);
    cluster.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
    let saved = cluster.run_expecting(0, &["snapshot", "save", "idle.db", "-o", "json"]);
    let saved: serde_json::Value = serde_json::from_str(&saved.stdout).unwrap();
    assert_eq!(
        saved["record"]["equalTo"].as_array().map(Vec::len),
        Some(1),
        "{saved}"
    );

    for name in ["m1", "m2"] {
        cluster.host(name).kill_all();
    }
    let status = cluster.run_expecting(5, &["status", "--timeout=3s"]);
    assert!(status.stdout.contains("no quorum"), "{}", status.stdout);
    let saved = cluster.run_expecting(0, &["snapshot", "save", "last.db", "--timeout=3s"]);
    assert!(
        saved.stderr.contains("the cluster has no quorum"),
        "{}",
        saved.stderr
    );
    cluster.run_expecting(0, &["snapshot", "verify", "last.db"]);
}
