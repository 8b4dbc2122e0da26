//! The old leader dies between the two promotions, when both voters are needed for everything.

use etcdha_testbed::EtcdRelease;

use super::run::Run;
use crate::cluster::{Cluster, GROW_WITHOUT_RESTART};
use crate::support::{TIMEOUT, bed, start_kubelet};

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_lost_between_two_votes_stops_the_growth_and_its_return_lets_it_finish() {
    let bed = bed(["m1", "m2", "m3"]);
    let cluster = Cluster::without_kubelet_on(bed, EtcdRelease::V3_5, &["m3"])
        .await
        .by_ssh();
    let mut writes = cluster.load(500).await;
    let writer = cluster.writer().await;
    let grow = [
        "member",
        "add",
        "m2",
        "m3",
        "--yes",
        "--wait=10s",
        "--timeout=1s",
    ];

    let mut run = Run::start(&cluster, &grow);
    run.wait_for(true, &["wait until started", "m3"]);
    cluster.host("m1").kill_all();
    let (status, text) = run.end();
    assert_eq!(status.code(), Some(4), "{text}");
    for part in [
        "m3 did not start within 10 s",
        "still in effect: ",
        "receipt: ",
        "fix: ",
    ] {
        assert!(text.contains(part), "{part}:\n{text}");
    }
    // m3 keeps its files, because it is unknown whether it votes.
    assert!(cluster.host("m3").manifest_path("etcd.yaml").exists());
    assert!(cluster.host("m2").manifest_path("etcd.yaml").exists());
    let refused = cluster.run_expecting(3, &grow);
    assert!(refused.stderr.contains("[no-quorum]"), "{}", refused.stderr);

    cluster.host("m1").start().unwrap();
    start_kubelet(cluster.host("m3"), EtcdRelease::V3_5);
    writer.wait_for(10, TIMEOUT).await.unwrap();
    cluster.run_expecting(0, &["member", "add", "m2", "m3", "--yes", "--wait=120s"]);
    writes.extend(writer.stop().acked);
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m3:voter"]);
    cluster.verify(&["m1", "m2", "m3"], &writes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promotion_whose_answer_is_lost_takes_nothing_from_the_member() {
    let cluster = Cluster::single(EtcdRelease::V3_5).await.by_ssh();
    let mut writes = cluster.load(500).await;
    let writer = cluster.writer().await;
    let mut run = Run::start(
        &cluster,
        &[
            "member",
            "add",
            "m2",
            "m3",
            "--yes",
            "--wait=10s",
            "--timeout=1s",
        ],
    );
    // Whether or not m1 still got the request, m2 may be half of the quorum now.
    run.wait_for(true, &["promote m2"]);
    cluster.host("m1").kill_all();
    let (status, text) = run.end();
    assert_eq!(status.code(), Some(4), "{text}");
    assert!(cluster.host("m2").manifest_path("etcd.yaml").exists());

    cluster.host("m1").start().unwrap();
    writer.wait_for(10, TIMEOUT).await.unwrap();
    cluster.run_expecting(0, &["member", "add", "m2", "m3", "--yes", "--wait=120s"]);
    writes.extend(writer.stop().acked);
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m3:voter"]);
    cluster.verify(&["m1", "m2", "m3"], &writes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_host_that_never_starts_is_rolled_back_and_the_first_keeps_its_vote() {
    let bed = bed(["m1", "m2", "m3"]);
    let cluster = Cluster::without_kubelet_on(bed, EtcdRelease::V3_5, &["m3"])
        .await
        .by_ssh();
    let writer = cluster.writer().await;
    let grow = ["member", "add", "m2", "m3", "--yes", "--wait=10s"];

    let failed = cluster.run_expecting(4, &grow);
    for part in ["m3 did not start within 10 s", "still in effect: ", "fix: "] {
        assert!(failed.stderr.contains(part), "{part}:\n{}", failed.stderr);
    }
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter"]);
    assert!(!cluster.host("m3").manifest_path("etcd.yaml").exists());
    start_kubelet(cluster.host("m3"), EtcdRelease::V3_5);
    cluster.run_expecting(0, &GROW_WITHOUT_RESTART);
    let report = writer.stop();
    assert_eq!(report.failed, [""; 0]);
    cluster.verify(&["m1", "m2", "m3"], &report.acked).await;
}
