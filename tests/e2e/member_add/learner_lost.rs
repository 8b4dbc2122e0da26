//! The learner dies between its last check and its promotion, which etcd would still grant.

use etcdha_testbed::EtcdRelease;

use super::run::Run;
use crate::cluster::Cluster;
use crate::support::{TIMEOUT, bed};

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_that_has_just_died_gets_no_vote_until_it_is_back() {
    let cluster = Cluster::on(bed(["m1", "m2"]), EtcdRelease::V3_5).await;
    // etcd promotes a learner that has 90 % of the log; the writer must not push it below that.
    let mut writes = cluster.load(500).await;
    let writer = cluster.writer().await;
    let mut run = Run::start(&cluster, &["member", "add", "m2", "--allow-two", "--yes"]);
    run.wait_for(false, &["wait until caught up"]);
    cluster.host("m2").kill_all();
    run.wait_for(true, &["promote m2"]);

    writer.wait_for(30, TIMEOUT).await.unwrap();
    assert_eq!(cluster.roles(), ["m1:voter", "m2:learner"]);

    cluster.host("m2").start().unwrap();
    let (status, text) = run.end();
    assert_eq!(status.code(), Some(0), "{text}");
    let report = writer.stop();
    assert_eq!(report.failed, [""; 0]);
    writes.extend(report.acked);
    cluster.verify(&["m1", "m2"], &writes).await;
}
