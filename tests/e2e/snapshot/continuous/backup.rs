//! A continuous backup of real members, its followers, and what the tests do to its cluster.

use std::cell::Cell;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use etcd_client::{Client, CompactionOptions, DeleteOptions, GetOptions, PutOptions, Txn, TxnOp};
use etcdha_formats::snapshot::schedule::FollowerStatus;
use etcdha_testbed::etcd::connect;
use etcdha_testbed::{Binaries, EtcdRelease, Output, capture, run};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::time::sleep;

use super::super::fixture::{Fixture, Server};
use crate::support::{TIMEOUT, binary, json};

/// A key with its value, its lease, its version and its two revisions.
pub(super) type Entry = (Vec<u8>, Vec<u8>, [i64; 4]);

/// A backup of members on `m1` and so on. What is restored from it runs on the host `judge`.
pub(super) struct Backup {
    pub(super) fixture: Fixture,
    pub(super) release: EtcdRelease,
    pub(super) location: String,
    pub(super) variables: Vec<(&'static str, String)>,
    restores: Cell<usize>,
}

/// A running follower, which is killed on drop.
pub(super) struct Follower {
    child: Child,
    pub(super) dir: PathBuf,
}

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub(super) async fn until(what: &str, is_done: impl Fn() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !is_done() {
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        sleep(Duration::from_millis(100)).await;
    }
}

impl Follower {
    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.dir.join("log")).unwrap()
    }

    /// The most memory that it has used so far, without the pages of the program.
    pub(super) fn peak_mib(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap();
        let kib = |name: &str| -> u64 {
            let mut words = status.split(name).nth(1).unwrap().split_whitespace();
            words.next().unwrap().parse().unwrap()
        };
        (kib("VmHWM:") - kib("RssFile:")) / 1024
    }

    pub(super) async fn wait_for(&self, what: &str, is_done: impl Fn(&FollowerStatus) -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let status = fs::read(self.dir.join("status.json")).unwrap_or_default();
            let status = FollowerStatus::parse(&status).ok();
            if status.as_ref().is_some_and(&is_done) {
                return;
            }
            let log = self.log();
            assert!(Instant::now() < deadline, "{what}: {status:?}\n{log}");
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits until it has saved all that the cluster has, and returns that revision.
    pub(super) async fn caught_up(&self, client: &mut Client) -> i64 {
        let revision = revision(client).await;
        let is_saved =
            |it: &FollowerStatus| it.saved_revision == Some(revision) && it.error.is_none();
        self.wait_for(&format!("revision {revision}"), is_saved)
            .await;
        revision
    }

    pub(super) fn stop(mut self) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).unwrap();
        assert_eq!(self.child.wait().unwrap().code(), Some(130));
    }
}

impl Backup {
    pub(super) fn new(fixture: Fixture, release: EtcdRelease) -> Self {
        Self {
            location: format!("{}/backups/", fixture.dir.display()),
            fixture,
            release,
            variables: Vec::new(),
            restores: Cell::new(0),
        }
    }

    pub(super) fn start(&self, name: &str, data: &str, cluster: &[&str]) -> Server {
        let data = self.fixture.dir.join(data);
        self.fixture.start(name, self.release, &data, cluster, &[])
    }

    pub(super) async fn client(&self, server: &Server) -> Client {
        self.fixture.healthy(server).await;
        let client = connect(&server.endpoint, Some(&self.fixture.tls), TIMEOUT);
        client.await.unwrap()
    }

    pub(super) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(binary());
        command.args(args).env_clear().envs(self.variables.clone());
        command.env("ETCDHA_STATE_DIR", self.fixture.dir.join("state"));
        command.current_dir(&self.fixture.dir).stdin(Stdio::null());
        command
    }

    /// Runs a subcommand of `snapshot` on the location.
    pub(super) fn expect(&self, code: i32, subcommand: &str, more: &[&str]) -> Output {
        let args = [&["snapshot", subcommand, &self.location], more].concat();
        let output = capture(&mut self.command(&args)).unwrap();
        let shown = format!("{args:?}\n{}{}", output.stdout, output.stderr);
        assert_eq!(output.status.code(), Some(code), "{shown}");
        output
    }

    pub(super) fn list(&self) -> Value {
        json(&self.expect(0, "list", &["-o", "json"]).stdout)
    }

    /// Returns how many snapshots, periods and gaps there are.
    pub(super) fn counts(&self) -> [usize; 3] {
        let list = self.list();
        ["snapshots", "periods", "gaps"].map(|name| list[name].as_array().map_or(0, Vec::len))
    }

    pub(super) fn reaching(&self, command: &mut Command, server: &Server) {
        let tls = &self.fixture.tls;
        command.args(["--endpoints", &server.endpoint]);
        command
            .arg("--cacert")
            .arg(&tls.ca)
            .arg("--cert")
            .arg(&tls.cert);
        command.arg("--key").arg(&tls.key);
    }

    /// Starts follower 1 or 2, which continues where it was stopped.
    pub(super) fn follow(&self, number: usize, server: &Server, every: &str) -> Follower {
        let dir = self.fixture.dir.join(format!("follower-{number}"));
        fs::create_dir_all(&dir).unwrap();
        let _ = fs::remove_file(dir.join("status.json"));
        let mut command = self.command(&["snapshot", "schedule", "follow", &self.location]);
        self.reaching(&mut command, server);
        command.args(["--cluster-name", "prod", "--segment-every", every]);
        command.args(["--share", &format!("{number}/2")]);
        command.arg("--status-file").arg(dir.join("status.json"));
        command.arg("--metrics-file").arg(dir.join("etcd.prom"));
        command.env("ETCDHA_STATE_DIR", dir.join("state"));
        let log = File::options()
            .create(true)
            .append(true)
            .open(dir.join("log"));
        let child = command.stderr(log.unwrap()).spawn().unwrap();
        Follower { child, dir }
    }

    /// Restores a moment for the only member of a new cluster, and starts it.
    pub(super) fn restore(&self, name: &str, at: &str, more: &[&str]) -> Server {
        let data = format!(
            "restored-{}",
            self.restores.replace(self.restores.get() + 1)
        );
        let cluster = self.fixture.initial_cluster(&[name]);
        let member = ["--name", name, "--initial-cluster", &cluster];
        let args = [
            &["--yes", "--at", at, "--data-dir", &data],
            &member[..],
            more,
        ];
        self.expect(0, "restore", &args.concat());
        self.start(name, &data, &[name])
    }

    pub(super) async fn assert_restores(
        &self,
        at: &str,
        expected: &(i64, Vec<Entry>),
    ) -> (Server, Client) {
        let judge = self.restore("judge", at, &["--bump-revision=0"]);
        let mut client = self.client(&judge).await;
        let found = contents(&mut client, 0).await;
        assert_eq!(
            (found.0, found.1.len()),
            (expected.0, expected.1.len()),
            "{at}"
        );
        assert!(found == *expected, "{at}");
        (judge, client)
    }
}

pub(super) async fn revision(client: &mut Client) -> i64 {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match client.get("any", None).await {
            Ok(answer) => return answer.header().unwrap().revision(),
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Returns the revision that was read, which is the latest for 0, and all keys at it.
pub(super) async fn contents(client: &mut Client, revision: i64) -> (i64, Vec<Entry>) {
    let mut kv = client.kv_client().max_decoding_message_size(64 << 20);
    let options = GetOptions::new().with_all_keys().with_revision(revision);
    let answer = kv.get("", Some(options)).await.unwrap();
    let entries = answer.kvs().iter().map(|it| {
        let numbers = [
            it.lease(),
            it.version(),
            it.create_revision(),
            it.mod_revision(),
        ];
        (it.key().to_vec(), it.value().to_vec(), numbers)
    });
    let latest = answer.header().unwrap().revision();
    (
        if revision == 0 { latest } else { revision },
        entries.collect(),
    )
}

pub(super) async fn write(client: &mut Client, value: &str, count: usize) {
    for number in 0..count {
        client
            .put(format!("/k/{number}"), value, None)
            .await
            .unwrap();
    }
}

pub(super) async fn compact(client: &mut Client, revision: i64) {
    let options = CompactionOptions::new().with_physical();
    client.compact(revision, Some(options)).await.unwrap();
}

/// A linear congruential generator with the constants of Knuth's MMIX.
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn below(&mut self, limit: i64) -> i64 {
        let next = self.0.wrapping_mul(6_364_136_223_846_793_005);
        self.0 = next.wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33).cast_signed() % limit
    }
}

/// A change may fail, because a member has died or a lease is gone.
pub(super) async fn change_at_random(
    client: &mut Client,
    random: &mut Random,
    leases: &mut Vec<i64>,
) {
    let key = format!("/k/{}", random.below(60));
    let value = vec![random.below(256) as u8; random.below(3000) as usize];
    let lease = leases.last().map(|id| PutOptions::new().with_lease(*id));
    match random.below(12) {
        0 => leases.extend(client.lease_grant(900, None).await.ok().map(|it| it.id())),
        1 => drop(client.lease_revoke(leases.pop().unwrap_or(1)).await),
        2 => drop(
            client
                .delete(key, Some(DeleteOptions::new().with_prefix()))
                .await,
        ),
        3..=5 => {
            let nested = Txn::new().and_then([TxnOp::put(format!("{key}/b"), "", lease)]);
            let operations = [
                TxnOp::delete(format!("/k/{}/a", random.below(60) + 60), None),
                TxnOp::put(format!("/k/{}/a/", random.below(60)), value, None),
                TxnOp::delete(key, None),
                TxnOp::txn(nested),
            ];
            drop(client.txn(Txn::new().and_then(operations)).await);
        }
        6 | 7 => drop(client.put(key, value, lease).await),
        _ => drop(client.put(key, value, None).await),
    }
}

/// Restores as etcdutl does by default, which repeats the ids of the cluster and of its member.
pub(super) fn restore_plainly(backup: &Backup, snapshot: &Path, data: &str) {
    let cluster = backup.fixture.initial_cluster(&["m1"]);
    let (_, url) = cluster.split_once('=').unwrap();
    let mut command = Command::new(Binaries::find().etcdctl(backup.release).unwrap());
    command
        .env("ETCDCTL_API", "3")
        .args(["snapshot", "restore"])
        .arg(snapshot);
    command.args(["--name", "m1", "--initial-cluster", &cluster]);
    command.args(["--initial-advertise-peer-urls", url]);
    run(command.arg("--data-dir").arg(backup.fixture.dir.join(data))).unwrap();
}
