//! The hashes that a follower records around compactions, and what they cost the member.

use std::time::{Duration, Instant};

use etcd_client::Client;
use etcdha_testbed::EtcdRelease;
use tokio::time::sleep;

use super::super::fixture::Fixture;
use super::backup::{Backup, Follower, Random, change_at_random, compact, write};
use crate::support::{TIMEOUT, seed};

/// Returns the revision up to which the latest moment matches a recorded HashKV. A write comes
/// first, because a hash is stored with the next one.
async fn proven(backup: &Backup, follower: &Follower, client: &mut Client) -> i64 {
    write(client, "carrier", 1).await;
    follower.caught_up(client).await;
    let said = backup.expect(0, "verify", &["--at", "latest"]).stderr;
    let proven = said.split("HashKV up to revision ").nth(1).unwrap();
    proven.split('.').next().unwrap().parse().unwrap()
}

/// Makes random changes that end with a delete, and compacts at that revision.
async fn change_and_compact(follower: &Follower, client: &mut Client, random: &mut Random) -> i64 {
    let mut leases = Vec::new();
    for _ in 0..100 {
        change_at_random(client, random, &mut leases).await;
    }
    client.put("/deleted", "", None).await.unwrap();
    client.delete("/deleted", None).await.unwrap();
    let revision = follower.caught_up(client).await;
    compact(client, revision).await;
    revision
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hash_at_the_revision_of_a_compaction_is_matched() {
    for release in EtcdRelease::ALL {
        let backup = Backup::new(Fixture::new(["m1"]), release);
        let server = backup.start("m1", "m1", &["m1"]);
        let (mut client, mut random) = (backup.client(&server).await, Random(seed()));
        let follower = backup.follow(1, &server, "100ms");
        follower.caught_up(&mut client).await;
        change_and_compact(&follower, &mut client, &mut random).await;
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let compacted = change_and_compact(&follower, &mut client, &mut random).await;
            // The cluster stays at that revision until the next hash is due.
            sleep(Duration::from_millis(3500)).await;
            if proven(&backup, &follower, &mut client).await == compacted {
                break;
            }
            assert!(Instant::now() < deadline, "{}", follower.log());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_database_is_checked_only_by_the_hashes_of_its_compactions() {
    let backup = Backup::new(Fixture::new(["m1"]), EtcdRelease::V3_5);
    let server = backup.start("m1", "m1", &["m1"]);
    let (mut client, mut random) = (backup.client(&server).await, Random(seed()));
    for number in 0..34 {
        let put = client.put(format!("/large/{number}"), vec![0; 1 << 20], None);
        put.await.unwrap();
    }
    let follower = backup.follow(1, &server, "100ms");
    let base = follower.caught_up(&mut client).await;
    let (mut compactions, deadline) = (vec![base], Instant::now() + TIMEOUT);
    loop {
        compactions.push(change_and_compact(&follower, &mut client, &mut random).await);
        sleep(Duration::from_secs(1)).await;
        let proven = proven(&backup, &follower, &mut client).await;
        let place = compactions.iter().position(|it| *it == proven);
        let place = place.unwrap_or_else(|| panic!("{proven} is none of {compactions:?}"));
        assert!(place < compactions.len() - 1, "the last one was asked for");
        // From the second on, a hash leaves out what the compaction before it has removed.
        if place >= 2 {
            break;
        }
        assert!(Instant::now() < deadline, "{}", follower.log());
    }
}
