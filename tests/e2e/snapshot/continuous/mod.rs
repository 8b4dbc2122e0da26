//! Followers of real clusters. A real etcd is started on what is restored from their segments.

mod backup;
mod changes;
mod deletions;
mod faulty_store;
mod hashes;
mod undelete;

use std::fs;
use std::path::Path;
use std::time::Duration;

use backup::{
    Backup, Random, change_at_random, compact, contents, restore_plainly, revision, until, write,
};
use etcd_client::{DeleteOptions, PutOptions, Txn, TxnOp};
use etcdha_formats::snapshot::schedule::FollowerStatus;
use etcdha_testbed::{Binaries, EtcdRelease, run};
use jiff::Timestamp;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use tokio::time::sleep;

use super::fixture::{Fixture, Server};
use super::store::key;
use super::store_server::StoreServer;
use crate::support::{json, seed};

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_outlives_its_store_and_any_moment_is_restored() {
    let mut backup = Backup::new(Fixture::new(["m1", "judge"]), EtcdRelease::V3_5);
    let server = backup.start("m1", "m1", &["m1"]);
    let mut store = StoreServer::start(&backup.fixture.dir);
    let (identity, recipient) = key(&backup.fixture.dir, "operator");
    backup.location = "s3://etcd/prod/".to_owned();
    backup.variables = store.variables().into();
    backup.variables.push(("ETCDHA_RECIPIENT", recipient));
    backup
        .variables
        .push(("ETCDHA_IDENTITY", identity.display().to_string()));
    let mut client = backup.client(&server).await;
    let follower = backup.follow(1, &server, "100ms");
    follower.caught_up(&mut client).await;

    let lease = client.lease_grant(900, None).await.unwrap().id();
    let leased = Some(PutOptions::new().with_lease(lease));
    client.put("/leased", "hush", leased).await.unwrap();
    write(&mut client, "before", 20).await;
    follower.caught_up(&mut client).await;
    let (before, time) = (contents(&mut client, 0).await, Timestamp::now());

    store.kill();
    let all = Some(DeleteOptions::new().with_prefix());
    client.delete("/k/", all).await.unwrap();
    let lags = |it: &FollowerStatus| it.error.is_some() && it.unsaved_since.is_some();
    follower.wait_for("the outage", lags).await;
    write(&mut client, "after", 5).await;
    store.start_again();
    let last = follower.caught_up(&mut client).await;
    assert_eq!(backup.counts(), [1, 1, 0]);
    assert_eq!(backup.list()["periods"][0]["end"]["revision"], last);

    let (judge, mut restored) = backup.assert_restores(&time.to_string(), &before).await;
    let ttl = restored.lease_time_to_live(lease, None).await.unwrap();
    assert_eq!(ttl.granted_ttl(), 900);
    drop(judge);
    let metrics = fs::read_to_string(follower.dir.join("etcd-follow.prom")).unwrap();
    assert!(
        metrics.contains("\netcdha_follower_saved_revision "),
        "{metrics}"
    );

    // A later snapshot takes the place of the first one and of all segments so far.
    let mut save = backup.command(&["snapshot", "save", &backup.location]);
    backup.reaching(&mut save, &server);
    run(&mut save).unwrap();
    backup.expect(0, "prune", &["--keep-last", "1", "--yes"]);
    assert_eq!(backup.counts(), [1, 0, 0]);
    let refused = backup.expect(3, "verify", &["--at", &before.0.to_string()]);
    assert!(
        refused.stderr.contains(&format!("--at {last}")),
        "{}",
        refused.stderr
    );
    write(&mut client, "last", 5).await;
    follower.caught_up(&mut client).await;
    follower.stop();
    let latest = contents(&mut client, 0).await;
    backup.assert_restores("latest", &latest).await;
    let etcd = Binaries::find().etcd(backup.release).unwrap();
    let etcd = ["--etcd-binary", etcd.to_str().unwrap()];
    let args = [&etcd[..], &["--scratch", ".", "-o", "json"]].concat();
    let drilled = json(&backup.expect(0, "drill", &args).stdout);
    assert_eq!(drilled["revision"], latest.0);
    assert_eq!(drilled["moment"]["revision"], latest.0);
}

async fn random_history(release: EtcdRelease) {
    let names = ["m1", "m2", "m3"];
    let backup = Backup::new(Fixture::new(["m1", "m2", "m3", "judge"]), release);
    let start = |index: usize| Some(backup.start(names[index], names[index], &names));
    let mut servers = [0, 1, 2].map(start);
    let mut client = backup.client(servers[2].as_ref().unwrap()).await;
    let follow =
        |number, server: &Option<Server>| backup.follow(number, server.as_ref().unwrap(), "100ms");
    let mut followers = [0, 1].map(|it| follow(it + 1, &servers[it]));
    let (mut random, mut leases) = (Random(seed()), Vec::new());
    let (mut samples, mut first) = (Vec::new(), 0);
    for follower in &followers {
        first = follower.caught_up(&mut client).await;
    }
    for round in 0..4 {
        let killed_at = 20 + random.below(200);
        for step in 0..300 {
            // On a busy machine, a follower pauses for minutes after a hash. A new one does not.
            if (round, step) == (3, 19) {
                for follower in followers {
                    follower.caught_up(&mut client).await;
                    follower.stop();
                }
                followers = [1, 2].map(|number| follow(number, &servers[2]));
            }
            if step == killed_at {
                servers[round % 2] = None;
            }
            change_at_random(&mut client, &mut random, &mut leases).await;
            sleep(Duration::from_millis(10)).await;
        }
        // Each follower was given one member, and has had to find another.
        let mut last = 0;
        for follower in &followers {
            last = follower.caught_up(&mut client).await;
        }
        let middle = first + 1 + random.below(last - first);
        samples.push((contents(&mut client, middle).await, None));
        compact(&mut client, last).await;
        let hash = client.hash_kv(0).await.unwrap().hash();
        samples.push((contents(&mut client, 0).await, Some(hash)));
        servers[round % 2] = start(round % 2);
        backup
            .fixture
            .healthy(servers[round % 2].as_ref().unwrap())
            .await;
        first = last;
    }
    // The member that is left has no quorum, and must not pass for an idle cluster.
    servers[0].take();
    servers[1].take();
    followers[0]
        .wait_for("no quorum", |it| it.error.is_some())
        .await;
    drop((followers, servers));

    assert_eq!(backup.counts()[1..], [1, 0]);
    for (expected, hash) in &samples {
        let (_judge, mut client) = backup
            .assert_restores(&expected.0.to_string(), expected)
            .await;
        let found = client.hash_kv(0).await.unwrap().hash();
        assert!(
            hash.is_none_or(|hash| hash == found),
            "revision {}",
            expected.0
        );
    }
    assert_has_recorded_hash(&backup);
}

fn assert_has_recorded_hash(backup: &Backup) {
    let said = backup.expect(0, "verify", &["--at", "latest"]).stderr;
    let proven = said.split("HashKV up to revision ").nth(1).unwrap();
    let proven: i64 = proven.split('.').next().unwrap().parse().unwrap();
    // The first snapshot has revision 1, so a later hash is one that a follower has recorded.
    assert!(proven > 1, "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_random_history_of_3_4_is_restored_at_random_revisions() {
    random_history(EtcdRelease::V3_4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_random_history_of_3_5_is_restored_at_random_revisions() {
    random_history(EtcdRelease::V3_5).await;
}

async fn breaks(release: EtcdRelease) {
    let backup = Backup::new(Fixture::new(["m1", "judge"]), release);
    let server = backup.start("m1", "m1", &["m1"]);
    let mut client = backup.client(&server).await;
    write(&mut client, "first", 10).await;
    let early = backup.fixture.dir.join("early.db");
    backup
        .fixture
        .etcdctl(&server, &["snapshot", "save", early.to_str().unwrap()]);

    // A signal does not lose the segment that is still open.
    let follower = backup.follow(1, &server, "10m");
    follower.caught_up(&mut client).await;
    write(&mut client, "second", 10).await;
    follower
        .wait_for("an open segment", |it| it.unsaved_since.is_some())
        .await;
    follower.stop();
    assert_eq!(backup.list()["periods"][0]["end"]["revision"], 21);

    // What it has missed comes in one message, which is larger than gRPC's usual limit.
    write(&mut client, &"x".repeat(1_400_000), 5).await;
    let half = [
        TxnOp::delete("/k/0", None),
        TxnOp::put("/k/1", "half", None),
    ];
    client.txn(Txn::new().and_then(half)).await.unwrap();
    let follower = backup.follow(1, &server, "100ms");
    let last = follower.caught_up(&mut client).await;
    follower.stop();
    assert_eq!(backup.counts(), [1, 1, 0]);

    // At the revision of a compaction, 3.4 delivers only half of that transaction.
    compact(&mut client, last).await;
    write(&mut client, "third", 5).await;
    let follower = backup.follow(1, &server, "100ms");
    follower.caught_up(&mut client).await;
    write(&mut client, "fourth", 3).await;
    let last = follower.caught_up(&mut client).await;
    follower.stop();
    backup
        .assert_restores("latest", &contents(&mut client, 0).await)
        .await;

    // A compaction while it is away leaves a gap.
    let gaps = backup.counts()[2];
    write(&mut client, "lost", 10).await;
    compact(&mut client, last + 8).await;
    let follower = backup.follow(1, &server, "100ms");
    follower.caught_up(&mut client).await;
    write(&mut client, "fifth", 3).await;
    let end = follower.caught_up(&mut client).await;
    follower.stop();
    assert_eq!(backup.counts()[2], gaps + 1);
    let refused = backup.expect(3, "verify", &["--at", &(last + 5).to_string()]);
    let nearest = format!("--at {last} or --at {}", last + 10);
    assert!(refused.stderr.contains(&nearest), "{}", refused.stderr);
    restores(&backup, server, &early, end).await;
}

/// The cluster is restored behind the follower's back, first without a bump and then with one.
async fn restores(backup: &Backup, server: Server, early: &Path, end: i64) {
    drop(server);
    restore_plainly(backup, early, "plain");
    let server = backup.start("m1", "plain", &["m1"]);
    let mut client = backup.client(&server).await;
    write(&mut client, "another history", end as usize).await;
    let follower = backup.follow(1, &server, "100ms");
    follower.caught_up(&mut client).await;
    let log = follower.log();
    assert!(
        log.contains(&format!("revision {end} is not the one")),
        "{log}"
    );
    write(&mut client, "sixth", 3).await;
    follower.caught_up(&mut client).await;

    drop(server);
    let bump = ["--bump-revision", "200000000000000", "--mark-compacted"];
    let server = backup.restore("m1", "latest", &bump);
    let mut client = backup.client(&server).await;
    follower.caught_up(&mut client).await;
    write(&mut client, "seventh", 3).await;
    follower.caught_up(&mut client).await;
    let expected = contents(&mut client, 0).await;
    assert_eq!(expected.1.len() as i64, end);
    backup.assert_restores("latest", &expected).await;

    if backup.release == EtcdRelease::V3_5 {
        // A new user causes no event, so it takes a snapshot.
        let snapshots = backup.counts()[0];
        client.user_add("alice", "password", None).await.unwrap();
        let is_saved = || backup.list()["snapshots"][snapshots]["state"] == "proven";
        until("a snapshot", is_saved).await;
        write(&mut client, "eighth", 1).await;
        follower.caught_up(&mut client).await;
        let expected = contents(&mut client, 0).await;
        let (_judge, mut restored) = backup.assert_restores("latest", &expected).await;
        assert_eq!(restored.user_list().await.unwrap().users(), ["alice"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn compactions_and_restores_of_3_4_begin_new_timelines() {
    breaks(EtcdRelease::V3_4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn compactions_and_restores_of_3_5_begin_new_timelines() {
    breaks(EtcdRelease::V3_5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_outage_costs_no_more_memory_and_leaves_a_gap_only_after_a_compaction() {
    let backup = Backup::new(Fixture::new(["m1", "judge"]), EtcdRelease::V3_5);
    let server = backup.start("m1", "m1", &["m1"]);
    let mut client = backup.client(&server).await;
    let follower = backup.follow(1, &server, "100ms");
    follower.caught_up(&mut client).await;
    write(&mut client, "first", 3).await;
    let segments = Path::new(&backup.location).join("segments");
    let (aside, mut random) = (backup.fixture.dir.join("aside"), Random(seed()));
    // No segment has one of these twice, so it can't be compressed.
    let values = [(); 4].map(|()| Vec::from_iter((0..1 << 20).map(|_| random.below(256) as u8)));
    let at_rest = follower.peak_mib();
    for (gaps, mib) in [(0, 64), (1, 20)] {
        follower.caught_up(&mut client).await;
        fs::rename(&segments, &aside).unwrap();
        fs::write(&segments, "not a directory").unwrap();
        // The follower keeps 8 MiB, and later gets all the rest in one message.
        for value in values.iter().cycle().take(mib) {
            client.put("/large", value.clone(), None).await.unwrap();
        }
        follower
            .wait_for("the outage", |it| it.error.is_some())
            .await;
        if gaps == 1 {
            let last = revision(&mut client).await;
            compact(&mut client, last).await;
        }
        // The follower would make a new directory if there were none for a moment.
        let flags = RenameFlags::EXCHANGE;
        renameat_with(CWD, &aside, CWD, &segments, flags).unwrap();
        fs::remove_file(&aside).unwrap();
        follower.caught_up(&mut client).await;
        write(&mut client, "later", 3).await;
        follower.caught_up(&mut client).await;
        let peak = follower.peak_mib();
        println!("the follower has used {peak} MiB, and {at_rest} MiB before the outage");
        assert!(gaps == 1 || peak < at_rest + 32);
        assert_eq!(backup.counts(), [1 + gaps, 1 + gaps, gaps]);
        // The second one was saved while the cluster was compacted at its latest revision.
        assert_eq!(backup.list()["snapshots"][gaps]["state"], "proven");
        let expected = contents(&mut client, 0).await;
        backup.assert_restores("latest", &expected).await;
    }
}
