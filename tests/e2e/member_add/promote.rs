//! `member promote` finishes a growth that was abandoned.

use etcdha_testbed::EtcdRelease;

use super::run::Run;
use crate::cluster::Cluster;
use crate::support::bed;

#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_learner_gets_its_vote() {
    let cluster = Cluster::on(bed(["m1", "m2"]), EtcdRelease::V3_5).await;
    let writes = cluster.load(200).await;
    let mut run = Run::start(&cluster, &["member", "add", "m2", "--allow-two", "--yes"]);
    run.wait_for(false, &["wait until started"]);
    run.kill();
    cluster.run_expecting(0, &["abandon", "--yes"]);
    assert_eq!(cluster.roles(), ["m1:voter", "m2:learner"]);

    cluster.run_expecting(0, &["member", "promote", "m2", "--allow-two", "--yes"]);
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter"]);
    cluster.verify(&["m1", "m2"], &writes).await;
}
