//! A follower while something changes that causes no event: its token, etcd's release, its
//! recipients, or the history that it has left.

use std::fs;
use std::time::Duration;

use etcd_client::{Permission, PutOptions};
use etcdha_formats::snapshot::segments::Checkpoint;
use etcdha_testbed::{Binaries, EtcdRelease};
use jiff::SignedDuration;
use tokio::time::sleep;

use super::super::fixture::Fixture;
use super::super::store::key;
use super::backup::{Backup, contents, restore_plainly, until, write};

fn backup(release: EtcdRelease) -> Backup {
    Backup::new(Fixture::new(["m1", "judge"]), release)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_renews_its_token_and_reports_a_missing_permission() {
    let mut backup = backup(EtcdRelease::V3_5);
    let (etcd, data) = (Binaries::find().new_etcd(), backup.fixture.dir.join("m1"));
    let (etcd, secret) = (etcd.unwrap(), backup.fixture.dir.join("jwt.key"));
    fs::write(&secret, "only for this test").unwrap();
    let start = |fixture: &Fixture, token: &str| {
        let flags = ["--bcrypt-cost=4", &format!("--auth-token={token}")];
        fixture.start_program("m1", &etcd, &data, &["m1"], &flags)
    };
    let server = start(&backup.fixture, "simple");
    let mut client = backup.client(&server).await;
    client.role_add("root").await.unwrap();
    // The test itself is known by the name in its certificate.
    let certified = ["kube-etcd-healthcheck-client", "kube-apiserver-etcd-client"];
    for user in ["root", "backup"].into_iter().chain(certified) {
        client.user_add(user, "password", None).await.unwrap();
        client.user_grant_role(user, "root").await.unwrap();
    }
    client.role_add("reader").await.unwrap();
    let all = Permission::read("").with_all_keys();
    client.role_grant_permission("reader", all).await.unwrap();
    client.user_grant_role("backup", "reader").await.unwrap();
    client.auth_enable().await.unwrap();
    let user = ("ETCDHA_USER", "backup:password".to_owned());
    backup.variables.push(user);
    let follower = backup.follow(1, &server, "100ms");
    follower.caught_up(&mut client).await;
    write(&mut client, "first", 3).await;
    follower.caught_up(&mut client).await;

    // The restart loses its token, and the next ones expire after a few seconds.
    drop(server);
    let jwt = format!("jwt,priv-key={},sign-method=HS256,ttl=3s", secret.display());
    let server = start(&backup.fixture, &jwt);
    let mut client = backup.client(&server).await;
    write(&mut client, "second", 3).await;
    follower.caught_up(&mut client).await;
    let lease = client.lease_grant(900, None).await.unwrap().id();
    let before = follower.log();
    for number in 0..20 {
        let leased = Some(PutOptions::new().with_lease(lease));
        let put = client.put(format!("/leased/{number}"), "", leased).await;
        put.unwrap();
        sleep(Duration::from_millis(400)).await;
    }
    follower.caught_up(&mut client).await;
    let log = follower.log();
    assert!(!log[before.len()..].contains("token"), "{log}");
    assert_eq!(backup.counts()[1..], [1, 0]);
    let expected = contents(&mut client, 0).await;
    let (_judge, mut restored) = backup.assert_restores("latest", &expected).await;
    let ttl = restored.lease_time_to_live(lease, None).await.unwrap();
    assert_eq!(ttl.granted_ttl(), 900);

    // A user who may only read gets every write, but no HashKV.
    client.user_revoke_role("backup", "root").await.unwrap();
    write(&mut client, "third", 3).await;
    let is_reported = || follower.log().contains("no HashKV is recorded");
    until("the failure of HashKV", is_reported).await;
    let fails = follower.wait_for("an error", |it| it.error.is_some());
    fails.await;
    client.user_grant_role("backup", "root").await.unwrap();
    follower.caught_up(&mut client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_and_new_recipients_lead_to_snapshots_and_to_no_gap() {
    let mut backup = backup(EtcdRelease::V3_4);
    let [old, new] = ["old", "new"].map(|name| key(&backup.fixture.dir, name));
    let file = backup.fixture.dir.join("recipients");
    fs::write(&file, &old.1).unwrap();
    backup.variables = vec![
        ("ETCDHA_RECIPIENTS_FILE", file.display().to_string()),
        ("ETCDHA_IDENTITY", old.0.display().to_string()),
    ];
    let server = backup.start("m1", "m1", &["m1"]);
    let mut client = backup.client(&server).await;
    let follower = backup.follow(1, &server, "100ms");
    follower.caught_up(&mut client).await;
    write(&mut client, "first", 3).await;
    follower.caught_up(&mut client).await;
    let of_3_4 = contents(&mut client, 0).await;
    write(&mut client, "second", 3).await;
    follower.caught_up(&mut client).await;

    drop(server);
    let (etcd, data) = (Binaries::find().new_etcd(), backup.fixture.dir.join("m1"));
    let fixture = &backup.fixture;
    let server = fixture.start_program("m1", &etcd.unwrap(), &data, &["m1"], &[]);
    let mut client = backup.client(&server).await;
    // The snapshot is announced before it is saved.
    let is_saved_for = |what: &str| {
        let log = follower.log();
        let after = log.split_once(what).map(|(_, after)| after);
        after.is_some_and(|it| it.contains("is saved"))
    };
    until("the new release", || is_saved_for("cluster version")).await;
    // A file that is empty for a moment does not end the encryption.
    fs::write(&file, "").unwrap();
    until("the warning", || follower.log().contains("stay as they")).await;
    fs::write(&file, &new.1).unwrap();
    until("the new key", || is_saved_for("change of the recipients")).await;
    write(&mut client, "third", 3).await;
    follower.caught_up(&mut client).await;
    assert_eq!(backup.counts()[1..], [1, 0]);

    // A moment before the upgrade starts on the old release, and the latest needs only the new key.
    backup.assert_restores(&of_3_4.0.to_string(), &of_3_4).await;
    backup.release = EtcdRelease::V3_5;
    backup.variables[1].1 = new.0.display().to_string();
    let latest = contents(&mut client, 0).await;
    backup.assert_restores("latest", &latest).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_has_missed_a_restore_does_not_join_two_histories() {
    let backup = backup(EtcdRelease::V3_5);
    let server = backup.start("m1", "m1", &["m1"]);
    let mut client = backup.client(&server).await;
    let [staying, away] = [1, 2].map(|number| backup.follow(number, &server, "100ms"));
    for value in ["first", "second"] {
        write(&mut client, value, 3).await;
        staying.caught_up(&mut client).await;
        away.caught_up(&mut client).await;
    }
    let state = away.dir.join("state/schedule");
    away.stop();
    write(&mut client, "shared", 3).await;
    let early = backup.fixture.dir.join("early.db");
    let save = ["snapshot", "save", early.to_str().unwrap()];
    backup.fixture.etcdctl(&server, &save);
    write(&mut client, "abandoned", 30).await;
    staying.caught_up(&mut client).await;
    drop((staying, server));

    // This stands for the minutes that a restore takes.
    let file = fs::read_dir(state).unwrap().next().unwrap().unwrap().path();
    let mut checkpoint = Checkpoint::parse(&fs::read(&file).unwrap()).unwrap();
    checkpoint.since -= SignedDuration::from_mins(2);
    fs::write(&file, checkpoint.to_json()).unwrap();
    restore_plainly(&backup, &early, "plain");
    let server = backup.start("m1", "plain", &["m1"]);
    let mut client = backup.client(&server).await;
    let follower = backup.follow(2, &server, "100ms");
    for value in ["restored", "latest"] {
        write(&mut client, value, 3).await;
        follower.caught_up(&mut client).await;
    }
    assert_eq!(backup.counts()[1], 2);
    let expected = contents(&mut client, 0).await;
    backup.assert_restores("latest", &expected).await;
}
