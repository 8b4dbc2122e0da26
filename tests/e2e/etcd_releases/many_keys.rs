//! More keys than fit into one response: etcd's client library accepts 4 MiB.

use std::time::Duration;

use etcd_client::DeleteOptions;
use etcdha_clients::etcd::{ClusterAccess, Connection};
use etcdha_model::Revision;
use etcdha_testbed::EtcdRelease;
use etcdha_testbed::etcd::{connect, load};

use crate::cluster::Cluster;
use crate::support::TIMEOUT;

/// Their names alone have more than 5 MiB.
const KEYS: usize = 25_000;

#[tokio::test(flavor = "multi_thread")]
async fn changes_are_counted_however_many_there_are() {
    for release in EtcdRelease::ALL {
        let cluster = Cluster::single(release).await;
        let endpoint = cluster.endpoints(&["m1"]).remove(0);
        let access = ClusterAccess {
            timeout: Duration::from_secs(30),
            ..cluster.access()
        };
        let put = async |prefix: &str, count| {
            let acked = load(&endpoint, Some(&cluster.tls), prefix, count, 8).await;
            Revision(acked.unwrap().last().unwrap().revision)
        };
        put("/registry/pods/old-", 20).await;
        let before = put("/registry/events/old-", 20).await;

        let long = "n".repeat(200);
        put(&format!("/registry/pods/{long}"), KEYS).await;
        put(&format!("/registry/events/{long}"), 20).await;
        put("/registry/pods/old-", 5).await;
        let mut client = connect(&endpoint, Some(&cluster.tls), TIMEOUT)
            .await
            .unwrap();
        let ten = DeleteOptions::new().with_prefix();
        for prefix in ["/registry/pods/old-00001", "/registry/events/old-"] {
            client.delete(prefix, Some(ten.clone())).await.unwrap();
        }

        let connection = Connection::open(&access.endpoints[0], &access)
            .await
            .unwrap();
        let found = connection.changes_since("/registry/", &["events/"], before);
        let found = found.await.unwrap();
        assert_eq!((found.written, found.removed), (KEYS + 5, 10), "{found}");
    }
}
