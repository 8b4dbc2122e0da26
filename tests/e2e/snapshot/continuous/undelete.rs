//! `restore --only` on an etcd without Kubernetes.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use etcd_client::{Client, DeleteOptions, GetOptions, PutOptions};
use etcdha_testbed::{EtcdRelease, capture};

use super::super::fixture::{Fixture, Server};
use super::super::store::key;
use super::super::store_server::StoreServer;
use super::backup::{Backup, revision, write};
use crate::guide::words;
use crate::takeover::fixture::assert_has;

fn restore(backup: &Backup, server: &Server, code: i32, flags: &str) -> String {
    let consent = if flags.contains("--dry-run") {
        ""
    } else {
        "--yes"
    };
    let mut command = backup.command(&words(&format!("restore {flags} {consent}")));
    backup.reaching(&mut command, server);
    let output = capture(&mut command).unwrap();
    let said = words(&(output.stdout + &output.stderr)).join(" ");
    assert_eq!(output.status.code(), Some(code), "{flags}: {said}");
    said
}

async fn keys(client: &mut Client) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let all = Some(GetOptions::new().with_prefix());
    let found = client.get("/k/", all).await.unwrap();
    let pairs = found.kvs().iter();
    pairs
        .map(|it| (it.key().into(), it.value().into()))
        .collect()
}

async fn delete_all(client: &mut Client) {
    let all = Some(DeleteOptions::new().with_prefix());
    client.delete("/k/", all).await.unwrap();
}

async fn compact(client: &mut Client) {
    client.put("/other", "later", None).await.unwrap();
    let revision = revision(client).await;
    client.compact(revision, None).await.unwrap();
}

async fn from_the_history(release: EtcdRelease) {
    let backup = &Backup::new(Fixture::new(["m1"]), release);
    let server = &backup.start("m1", "m1", &["m1"]);
    let client = &mut backup.client(server).await;
    write(client, "swordfish", 250).await;
    client
        .put(&b"/k/\xff\x1b"[..], vec![0xfe; 1 << 20], None)
        .await
        .unwrap();
    client.put("/k/empty", "", None).await.unwrap();
    client.delete("/k/7", None).await.unwrap();
    let (mut expected, before) = (keys(client).await, revision(client).await);
    let lease = client.lease_grant(600, None).await.unwrap().id();
    client
        .put("/k/lock", "held", Some(PutOptions::new().with_lease(lease)))
        .await
        .unwrap();
    delete_all(client).await;
    client.put("/k/1", "newer", None).await.unwrap();

    let plan = restore(backup, server, 0, "--only /k/ --dry-run");
    assert_has(&plan, "create 250 keys");
    assert_has(&plan, "had a lease, and are left out: /k/lock");
    assert_has(&plan, "keep it without --replace: /k/1");
    assert_eq!(keys(client).await.len(), 1);
    // The dry run has saved the history.
    compact(client).await;
    restore(backup, server, 0, "--only /k/");
    expected.insert("/k/1".into(), "newer".into());
    assert_eq!(keys(client).await, expected);
    assert_has(&restore(backup, server, 0, "--only /k/"), "Nothing to do");

    let said = restore(
        backup,
        server,
        0,
        &format!("--only /k/1 --at {before} --replace"),
    );
    assert_has(&said, "~ /k/1: 5 B -> ");
    assert!(!said.contains("swordfish") && !said.contains("newer"));
    assert_ne!(keys(client).await, expected);
    let saved = said
        .split("is saved in ")
        .nth(1)
        .unwrap()
        .split(". ")
        .next()
        .unwrap();
    // A directory is named after its time. Of two old ones, only the one in use stays.
    let directory = Path::new(saved).parent().unwrap();
    let [named, other] = ["1", "2"].map(|time| directory.with_file_name(time));
    fs::rename(directory, &named).unwrap();
    fs::create_dir(&other).unwrap();
    let saved = named.join(Path::new(saved).file_name().unwrap());
    let flags = format!("{} --only /k/1 --replace", saved.display());
    restore(backup, server, 0, &flags);
    assert!(saved.exists() && !other.exists());
    assert_eq!(keys(client).await, expected);
    assert_has(
        &restore(backup, server, 3, "--only /never/"),
        "[deletion-not-found]",
    );

    client
        .put("/registry/secrets/a/b", "k8s:enc:aescbc:v1:gone:x", None)
        .await
        .unwrap();
    client.delete("/registry/secrets/a/b", None).await.unwrap();
    assert_has(
        &restore(backup, server, 3, "--only /reg"),
        "[selection-unsupported]",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_3_4_come_back_without_a_backup() {
    from_the_history(EtcdRelease::V3_4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_3_5_come_back_without_a_backup() {
    from_the_history(EtcdRelease::V3_5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_come_back_from_segments_and_from_snapshots_before_and_after_the_deletion() {
    let backup = &Backup::new(Fixture::new(["m1"]), EtcdRelease::V3_5);
    let server = &backup.start("m1", "m1", &["m1"]);
    let client = &mut backup.client(server).await;
    let follower = backup.follow(1, server, "100ms");
    follower.caught_up(client).await;
    write(client, "precious", 5).await;
    let expected = keys(client).await;
    let save = |name: &str| {
        let file = backup.fixture.dir.join(name);
        backup
            .fixture
            .etcdctl(server, &["snapshot", "save", file.to_str().unwrap()]);
        file
    };
    let before = save("before.db");
    delete_all(client).await;
    save("after.db");
    follower.caught_up(client).await;
    compact(client).await;
    for source in ["backups/", "before.db", "after.db"] {
        delete_all(client).await;
        restore(backup, server, 0, &format!("{source} --only /k/"));
        assert_eq!(keys(client).await, expected, "{source}");
    }

    delete_all(client).await;
    let mut bytes = fs::read(&before).unwrap();
    let value = memchr::memmem::rfind(&bytes, b"precious").unwrap();
    bytes[value] = b'P';
    fs::write(&before, bytes).unwrap();
    assert_has(
        &restore(backup, server, 3, "before.db --only /k/"),
        "[digest-mismatch]",
    );
    assert!(keys(client).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_come_back_from_a_store_into_an_etcd_that_requires_a_user() {
    let backup = &mut Backup::new(Fixture::new(["m1"]), EtcdRelease::V3_5);
    let server = &backup.start("m1", "m1", &["m1"]);
    let client = &mut backup.client(server).await;
    client.role_add("root").await.unwrap();
    // The test itself is known by the name in its certificate.
    let certified = ["kube-etcd-healthcheck-client", "kube-apiserver-etcd-client"];
    for user in ["root"].into_iter().chain(certified) {
        client.user_add(user, "password", None).await.unwrap();
        client.user_grant_role(user, "root").await.unwrap();
    }
    client.user_add("guest", "password", None).await.unwrap();
    client.auth_enable().await.unwrap();
    let store = StoreServer::start(&backup.fixture.dir);
    let (identity, recipient) = key(&backup.fixture.dir, "operator");
    backup.location = "s3://etcd/prod/".to_owned();
    backup.variables = store.variables().into();
    backup.variables.extend([
        ("ETCDHA_RECIPIENT", recipient),
        ("ETCDHA_IDENTITY", identity.display().to_string()),
        ("ETCDHA_USER", "root:password".to_owned()),
    ]);
    let follower = backup.follow(1, server, "100ms");
    follower.caught_up(client).await;
    write(client, "precious", 5).await;
    let expected = keys(client).await;
    delete_all(client).await;
    follower.caught_up(client).await;
    compact(client).await;

    let flags = "s3://etcd/prod/ --only /k/";
    let denied = restore(backup, server, 3, &format!("{flags} --user guest:password"));
    assert_has(&denied, "[user-needed]");
    assert!(keys(client).await.is_empty());
    restore(backup, server, 0, flags);
    assert_eq!(keys(client).await, expected);
}
