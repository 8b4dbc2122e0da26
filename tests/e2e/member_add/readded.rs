//! A member that is removed and immediately added again.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use etcdha_clients::etcd::Membership;
use etcdha_testbed::EtcdRelease;

use crate::cluster::Cluster;

/// Sleeps until the next second has just begun, so that what follows happens within that second.
async fn next_second() {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    tokio::time::sleep(Duration::from_secs(1) - Duration::from_nanos(now.subsec_nanos().into()))
        .await;
}

/// etcd derives a member's ID from its URLs and the current second, and rejects an ID that was
/// removed: the second addition must wait for the next second, and must not fail.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_added_again_in_the_second_of_its_removal() {
    for release in EtcdRelease::ALL {
        let cluster = Cluster::single(release).await.by_ssh();
        let access = cluster.access();
        let membership = Membership::new(&access);
        let peer_url = "https://198.18.99.9:2380".parse().unwrap();

        next_second().await;
        let first = membership.add_learner(&peer_url).await.unwrap();
        membership.remove(first).await.unwrap();
        let second = membership.add_learner(&peer_url).await.unwrap();
        assert_ne!(first, second);
    }
}
