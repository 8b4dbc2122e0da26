//! `--before-delete` finds the moment before a deletion whose revision nobody knows.

use etcd_client::DeleteOptions;
use etcdha_testbed::{EtcdRelease, run};

use super::super::fixture::Fixture;
use super::backup::{Backup, revision, write};
use crate::support::json;
use crate::takeover::fixture::assert_has;

fn chosen_revision(backup: &Backup, prefix: &str) -> serde_json::Value {
    let output = backup.expect(0, "verify", &["--before-delete", prefix, "-o", "json"]);
    json(&output.stdout)["revision"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn with_segments_it_is_the_last_revision_before_the_first_key_went() {
    let backup = Backup::new(Fixture::new(["m1"]), EtcdRelease::V3_5);
    let server = backup.start("m1", "m1", &["m1"]);
    let mut client = backup.client(&server).await;
    let follower = backup.follow(1, &server, "100ms");
    follower.caught_up(&mut client).await;
    write(&mut client, "precious", 5).await;
    client.put("/other", "kept", None).await.unwrap();
    let before = revision(&mut client).await;
    // A script deletes the keys one by one, while others go on writing.
    for number in 0..5 {
        client.delete(format!("/k/{number}"), None).await.unwrap();
        client.put("/other", "later", None).await.unwrap();
    }
    write(&mut client, "made again, but empty", 1).await;
    follower.caught_up(&mut client).await;

    assert_eq!(chosen_revision(&backup, "/k/"), before);
    assert_eq!(chosen_revision(&backup, "/k/3"), before + 6);
    let refused = backup.expect(3, "verify", &["--before-delete", "/never/"]);
    assert_has(&refused.stderr, "[deletion-not-found]");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_removal_of_an_encrypted_namespace_is_not_taken_for_the_start_of_its_deletion() {
    let backup = Backup::new(Fixture::new(["m1"]), EtcdRelease::V3_5);
    let server = backup.start("m1", "m1", &["m1"]);
    let mut client = backup.client(&server).await;
    let follower = backup.follow(1, &server, "100ms");
    follower.caught_up(&mut client).await;
    let (namespace, secret) = ("/registry/namespaces/shop", "/registry/secrets/shop/db");
    // The second write of the namespace marks it.
    for key in [namespace, secret, secret, namespace] {
        let value = "k8s:enc:aescbc:v1:key1:what the apiserver has encrypted";
        client.put(key, value, None).await.unwrap();
    }
    let before = revision(&mut client).await;
    client.delete(secret, None).await.unwrap();
    client.delete(namespace, None).await.unwrap();
    follower.caught_up(&mut client).await;

    let refused = backup.expect(3, "verify", &["--before-delete", "namespace/shop"]);
    assert_has(&refused.stderr, "[moment-ambiguous]");
    assert_has(&refused.stderr, "--at TIME");
    assert_eq!(chosen_revision(&backup, "/registry/secrets/"), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_segments_it_is_the_newest_snapshot_with_those_keys() {
    let backup = Backup::new(Fixture::new(["m1"]), EtcdRelease::V3_5);
    let server = backup.start("m1", "m1", &["m1"]);
    let mut client = backup.client(&server).await;
    let save = |name: &str| {
        let file = format!("{}{name}.db", backup.location);
        let mut save = backup.command(&["snapshot", "save", &file]);
        backup.reaching(&mut save, &server);
        run(&mut save).unwrap();
    };
    std::fs::create_dir(&backup.location).unwrap();
    write(&mut client, "old", 3).await;
    save("a");
    write(&mut client, "new", 3).await;
    let before = revision(&mut client).await;
    save("b");
    let all = Some(DeleteOptions::new().with_prefix());
    client.delete("/k/", all).await.unwrap();
    save("c");
    assert_eq!(chosen_revision(&backup, "/k/"), before);
}
