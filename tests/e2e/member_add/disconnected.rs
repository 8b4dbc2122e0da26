//! A follower that counts another follower as disconnected.

use etcdha_clients::etcd::Membership;
use etcdha_testbed::{EtcdRelease, wait};

use crate::cluster::Cluster;
use crate::support::TIMEOUT;

/// etcd 3.4 stays in that state after a single failed send. A partition brings it about at will.
#[tokio::test(flavor = "multi_thread")]
async fn a_learner_is_added_through_a_member_that_sees_all_others() {
    let cluster = Cluster::single(EtcdRelease::V3_4).await;
    cluster.run_expecting(0, &["member", "add", "--no-restart", "--yes"]);
    cluster.run_expecting(0, &["member", "move-leader", "m3", "--yes"]);
    let m1 = cluster.host("m1");
    let losses = || m1.log("etcd").matches("became inactive").count();
    let before = losses();
    m1.partition(cluster.host("m2")).unwrap();
    wait::until_true("m1 to miss m2", TIMEOUT, || losses() > before).unwrap();

    let mut access = cluster.access();
    let endpoints = cluster.all_endpoints().into_iter();
    access.endpoints = endpoints.map(|url| url.parse().unwrap()).collect();
    let peer_url = "https://198.18.99.9:2380".parse().unwrap();
    let membership = Membership::new(&access);
    membership.add_learner(&peer_url).await.unwrap();
    assert!(m1.log("etcd").contains("rejecting member add"));
}
