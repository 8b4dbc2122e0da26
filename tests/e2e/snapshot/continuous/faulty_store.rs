//! Every command that uses a store, while its requests fail.

use etcd_client::Client;
use etcdha_testbed::{Binaries, EtcdRelease, run};

use super::super::fixture::{Fixture, Server};
use super::super::store::key;
use super::super::store_proxy::{DENIED, Fault, StoreProxy, THROTTLED};
use super::super::store_server::StoreServer;
use super::backup::{Backup, contents, write};
use crate::takeover::fixture::assert_has;

/// A member whose backups go through a proxy to a store.
struct Scene {
    client: Client,
    server: Server,
    proxy: StoreProxy,
    store: StoreServer,
    backup: Backup,
}

impl Scene {
    async fn new() -> Self {
        let mut backup = Backup::new(Fixture::new(["m1", "judge"]), EtcdRelease::V3_5);
        let server = backup.start("m1", "m1", &["m1"]);
        let store = StoreServer::start(&backup.fixture.dir);
        let proxy = StoreProxy::start(store.address());
        let (identity, recipient) = key(&backup.fixture.dir, "operator");
        backup.location = "s3://etcd/prod/".to_owned();
        backup.variables = store.variables().into();
        backup.variables.extend([
            ("AWS_ENDPOINT_URL", format!("http://{}", proxy.address)),
            ("ETCDHA_RECIPIENT", recipient),
            ("ETCDHA_IDENTITY", identity.display().to_string()),
        ]);
        Self {
            client: backup.client(&server).await,
            server,
            proxy,
            store,
            backup,
        }
    }

    /// Writes a key, saves a snapshot, and returns its name.
    async fn save(&mut self) -> String {
        write(&mut self.client, "saved", 1).await;
        let before = self.snapshots();
        let mut save = self
            .backup
            .command(&["snapshot", "save", &self.backup.location]);
        self.backup.reaching(&mut save, &self.server);
        run(&mut save).unwrap();
        // Names have whole seconds.
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        self.snapshots()
            .into_iter()
            .find(|it| !before.contains(it))
            .unwrap()
    }

    fn snapshots(&self) -> Vec<String> {
        let keys = self.store.keys("prod").into_iter();
        keys.filter(|key| key.ends_with(".age")).collect()
    }

    /// Makes the requests of one method for one object fail for good.
    fn break_object(&self, method: &'static str, name: &str, fault: Fault) {
        let request = format!("{method} /etcd/prod/{name}");
        self.proxy.fail(move |it| (it == request).then_some(fault));
    }
}

async fn every_command_survives(fault: Fault) {
    let mut scene = Scene::new().await;
    // A snapshot above 8 MiB is uploaded in parts.
    write(&mut scene.client, &"x".repeat(1 << 20), 10).await;
    scene.proxy.fail_every_first_attempt(fault);
    scene.save().await;
    let failed = scene.proxy.take_failed().join("\n");
    assert_has(&failed, "partNumber=2");

    let follower = scene.backup.follow(1, &scene.server, "100ms");
    follower.caught_up(&mut scene.client).await;
    write(&mut scene.client, "followed", 3).await;
    follower.caught_up(&mut scene.client).await;
    follower.stop();
    assert_has(&scene.proxy.take_failed().join("\n"), "/segments/");

    let etcd = Binaries::find().etcd(scene.backup.release).unwrap();
    let drill = ["--etcd-binary", etcd.to_str().unwrap(), "--scratch", "."];
    for (command, more) in [
        ("list", &[][..]),
        ("verify", &[]),
        ("inspect", &["--at", "latest"]),
        ("extract", &["--out", "extracted"]),
        ("drill", &drill),
    ] {
        scene.backup.expect(0, command, more);
        assert!(!scene.proxy.take_failed().is_empty(), "{command}");
    }
    let latest = contents(&mut scene.client, 0).await;
    scene.backup.assert_restores("latest", &latest).await;

    let last = scene.save().await;
    scene
        .backup
        .expect(0, "prune", &["--keep-last", "1", "--yes"]);
    assert_has(&scene.proxy.take_failed().join("\n"), "DELETE");
    assert_eq!(scene.snapshots(), [last]);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_is_denied_once() {
    every_command_survives(DENIED).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_is_throttled_once() {
    every_command_survives(THROTTLED).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_answer_is_cut_short_once() {
    every_command_survives(Fault::CutShort).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_answer_is_lost_once() {
    every_command_survives(Fault::Unanswered).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lasting_fault_of_one_object_is_named_and_stops_only_what_needs_it() {
    let mut scene = Scene::new().await;
    let mut names = Vec::new();
    for _ in 0..5 {
        names.push(scene.save().await);
    }
    let backup = &scene.backup;
    let said = |code, command, more: &[&str]| {
        let output = backup.expect(code, command, more);
        output.stdout + &output.stderr
    };

    scene.break_object("GET", &format!("{}.json", names[0]), DENIED);
    assert_has(&said(5, "list", &[]), "AccessDenied");
    said(0, "verify", &[]);
    scene.break_object("GET", &names[0], Fault::Refused(403, "InvalidObjectState"));
    said(0, "verify", &[]);
    scene.break_object("GET", &names[4], DENIED);
    assert_has(&said(1, "verify", &[]), &names[4]);

    scene.break_object("DELETE", &names[0], DENIED);
    assert_has(&said(1, "prune", &["--keep-last", "3", "--yes"]), &names[0]);
    assert!(!scene.snapshots().contains(&names[1]));
    scene.break_object("DELETE", &names[2], Fault::Refused(400, "ObjectLocked"));
    assert_has(
        &said(0, "prune", &["--keep-last", "1", "--yes"]),
        "has locked",
    );
    assert_eq!(scene.snapshots(), [names[2].clone(), names[4].clone()]);

    scene.proxy.fail(|_| None);
    said(0, "prune", &["--keep-last", "1", "--yes"]);
    assert_eq!(scene.snapshots(), names[4..]);
}
