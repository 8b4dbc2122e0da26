//! The first member of a new cluster starts from a log that etcdha has written, without a database.

use std::fs;

use etcdha_formats::datadir::BootstrapCluster;
use etcdha_formats::datadir::wal::{SEGMENT_NAME, empty_segment};
use etcdha_testbed::EtcdRelease;

use crate::cluster::Cluster;
use crate::support::{bed, json};

async fn starts_from_it_and_grows(release: EtcdRelease) {
    let bed = bed(["m1", "m2", "m3"]);
    let m1 = bed.host("m1");
    let url = format!("https://{}:2380", m1.address());
    // The manifest has another token, so a member that ignored the log would have another ID.
    let first = BootstrapCluster::new([("m1".to_owned(), vec![url])], "prepared").unwrap();
    let (member, wal) = (&first.members()[0], m1.path("/var/lib/etcd/member/wal"));
    fs::create_dir_all(&wal).unwrap();
    fs::write(wal.join(SEGMENT_NAME), empty_segment(&first, member)).unwrap();

    let cluster = Cluster::on(bed, release).await;
    cluster.load(10).await;
    // This also restarts m1.
    cluster.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
    let list = cluster.run_expecting(0, &["member", "list", "-o", "json"]);
    let list = json(&list.stdout);
    let mut members = list["members"].as_array().unwrap().iter();
    let found = members.find(|it| it["name"] == "m1").unwrap();
    assert_eq!(found["id"], member.hex_id(), "{list}");
    cluster.run_expecting(0, &["status"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn etcd_3_4_starts_from_a_prepared_log() {
    starts_from_it_and_grows(EtcdRelease::V3_4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn etcd_3_5_starts_from_a_prepared_log() {
    starts_from_it_and_grows(EtcdRelease::V3_5).await;
}
