//! Concurrent events during a save: the cluster compacts and defragments, requires authentication,
//! loses its quorum, or the member that sent the snapshot dies before it is asked for its hash.

use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::ensure;
use etcd_client::{Client, CompactionOptions};
use etcdha_testbed::etcd::{connect, load};
use etcdha_testbed::{EtcdRelease, wait};
use rustix::process::Signal;
use serde_json::Value;

use super::save::{Saving, json};
use crate::cluster::Cluster;
use crate::support::TIMEOUT;

async fn client(cluster: &Cluster) -> Client {
    let endpoint = &cluster.endpoints(&["m1"])[0];
    connect(endpoint, Some(&cluster.tls), TIMEOUT)
        .await
        .unwrap()
}

async fn large(release: EtcdRelease) -> Cluster {
    let cluster = Cluster::single(release).await;
    let endpoint = cluster.endpoints(&["m1"]).remove(0);
    load(&endpoint, Some(&cluster.tls), "/big/", 3_000, 8 << 10)
        .await
        .unwrap();
    cluster
}

fn assert_verified(saved: &Value) {
    assert_eq!(saved["proven"], true, "{saved}");
    assert_eq!(saved["record"]["equalTo"], serde_json::json!(["m1"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn compactions_users_and_a_member_that_dies_late_leave_a_good_snapshot() {
    let cluster = large(EtcdRelease::V3_5).await;
    compacted_and_defragmented_during_save(&cluster).await;
    with_users(&cluster).await;
    killed_before_it_is_compared(&cluster);
}

#[tokio::test(flavor = "multi_thread")]
async fn compactions_users_and_a_member_that_dies_late_leave_a_good_snapshot_of_3_4() {
    let cluster = large(EtcdRelease::V3_4).await;
    compacted_and_defragmented_during_save(&cluster).await;
    with_users(&cluster).await;
    killed_before_it_is_compared(&cluster);
}

async fn compacted_and_defragmented_during_save(cluster: &Cluster) {
    let mut client = client(cluster).await;
    let mut revision = 0;
    for number in 0..50 {
        let put = client.put("/often", format!("{number}"), None).await;
        revision = put.unwrap().header().unwrap().revision();
    }
    let path = cluster.dir.join("meanwhile.db");
    let mut saving = Saving::begin(cluster, &path, &[]);
    assert!(saving.stop_at(1 << 20));
    let physical = CompactionOptions::new().with_physical();
    client.compact(revision - 10, Some(physical)).await.unwrap();
    client.put("/often", "after", None).await.unwrap();
    // etcd defragments once the stream has ended, and until then answers nobody else.
    let mut other = client.clone();
    let defragmented = tokio::spawn(async move { other.defragment().await });
    let snap = cluster.host("m1").path("/var/lib/etcd/member/snap");
    wait::until("the copy that etcd defragments into", TIMEOUT, || {
        let names = etcdha_host::files::list(&snap)?;
        ensure!(
            names.iter().any(|name| name.starts_with("db.tmp")),
            "{names:?}"
        );
        Ok(())
    })
    .unwrap();
    saving.signal(Signal::CONT);
    let saved = saving.end();
    defragmented.await.unwrap().unwrap();
    assert_eq!(saved.status.code(), Some(0), "{}", saved.stderr);
    let saved = json(&saved);
    assert_verified(&saved);
    assert_eq!(saved["record"]["revision"], revision);
    assert_eq!(saved["record"]["hashKv"]["compactRevision"], -1);
    cluster.run_expecting(0, &["snapshot", "verify", path.to_str().unwrap()]);
}

async fn with_users(cluster: &Cluster) {
    let mut client = client(cluster).await;
    // With no write after a compaction, a member can be asked for its hash only after the transfer.
    let put = client.put("/often", "last", None).await.unwrap();
    let physical = CompactionOptions::new().with_physical();
    client
        .compact(put.header().unwrap().revision(), Some(physical))
        .await
        .unwrap();
    client.user_add("root", "hush", None).await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
    let path = cluster.dir.join("users.db");
    let path = path.to_str().unwrap();
    let refused = cluster.run(&["snapshot", "save", path]);
    assert_eq!(refused.status.code(), Some(3), "{}", refused.stderr);
    let expected = "[user-needed]";
    assert!(refused.stderr.contains(expected), "{}", refused.stderr);
    assert!(!Path::new(path).exists());
    let mut saving = cluster.etcdha(&["snapshot", "save", path, "-o", "json"]);
    saving.env("ETCDHA_USER", "root:hush");
    let saved = etcdha_testbed::capture(&mut saving).unwrap();
    assert_eq!(saved.status.code(), Some(0), "{}", saved.stderr);
    assert_verified(&json(&saved));
}

fn killed_before_it_is_compared(cluster: &Cluster) {
    let whole = fs::metadata(cluster.dir.join("users.db")).unwrap().len();
    let path = cluster.dir.join("late.db");
    // The flag works like the environment variable.
    let mut saving = Saving::begin(cluster, &path, &["--user", "root:hush"]);
    assert!(saving.stop_at(whole), "it is met while it is verified");
    cluster.host("m1").kill_all();
    saving.signal(Signal::CONT);
    let saved = saving.end();
    assert_eq!(saved.status.code(), Some(0), "{}", saved.stderr);
    let saved = json(&saved);
    assert_eq!(saved["proven"], false, "{saved}");
    assert_eq!(saved["notCompared"][0]["member"], "m1", "{saved}");
    cluster.run_expecting(0, &["snapshot", "verify", path.to_str().unwrap()]);
    let list = json(&cluster.run_expecting(
        0,
        &[
            "snapshot",
            "list",
            cluster.dir.to_str().unwrap(),
            "-o",
            "json",
        ],
    ));
    let listed = list["snapshots"].as_array().unwrap().iter();
    let late = listed
        .filter(|snapshot| snapshot["path"].as_str().unwrap().ends_with("late.db"))
        .map(|snapshot| snapshot["state"].clone());
    assert_eq!(late.collect::<Vec<_>>(), ["unproven"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_member_of_three_can_still_be_saved() {
    let cluster = Cluster::single(EtcdRelease::V3_5).await;
    cluster.load(200).await;
    cluster.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
    for name in ["m2", "m3"] {
        cluster.host(name).kill_all();
    }
    let path = cluster.dir.join("last.db");
    let path = path.to_str().unwrap();
    let deadline = Instant::now() + TIMEOUT;
    let has_noticed = || {
        let planned = cluster.run(&["snapshot", "save", path, "--dry-run"]);
        planned.status.success() && planned.stderr.contains("quorum")
    };
    while !has_noticed() {
        assert!(
            Instant::now() < deadline,
            "m1 never noticed that it is alone"
        );
    }
    let saved = cluster.run(&["snapshot", "save", path, "-o", "json"]);
    assert_eq!(saved.status.code(), Some(0), "{}", saved.stderr);
    let found = json(&saved);
    assert_eq!(found["record"]["member"], "m1");
    let silent = found["notCompared"].as_array().unwrap().iter();
    let silent: Vec<_> = silent.map(|it| it["member"].clone()).collect();
    assert_eq!(silent, ["m2", "m3"], "{found}");
    assert!(saved.stderr.contains("quorum"), "{}", saved.stderr);
    cluster.run_expecting(0, &["snapshot", "verify", path]);
}
