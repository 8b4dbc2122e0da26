//! Data directories that real members left behind when they were killed one after the other, and
//! `recover --save-only` on damaged copies of them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use etcd_client::{Client, MemberAddOptions};
use etcdha_testbed::etcd::{connect, wait_healthy};
use etcdha_testbed::{capture, go_offline, wait};
use tempfile::TempDir;

use crate::operator;
use crate::support::{TIMEOUT, json, written_keys};

pub(super) const DATABASE: &str = "snap/db";
pub(super) const LOG: &str = "wal/0000000000000000-0000000000000000.wal";

/// Writes that every member's database has.
pub(super) const EARLY: usize = 10;

pub(super) fn key(number: usize) -> String {
    format!("/testbed/key/{number:08}")
}

pub(super) fn value(number: usize) -> String {
    format!("/testbed/value/{number:08}")
}

/// The files below `member/`.
#[derive(Clone, Default)]
pub(super) struct Disk {
    pub(super) files: BTreeMap<String, Vec<u8>>,
    /// The length of the log's file, which ends in zeros that `files` leaves out.
    pub(super) log_length: u64,
    /// The database as it was after the early writes.
    pub(super) early_database: Vec<u8>,
}

impl Disk {
    pub(super) fn file(&mut self, name: &str) -> &mut Vec<u8> {
        self.files.get_mut(name).unwrap()
    }

    /// Replaces the last character of every occurrence of `text` in a file.
    pub(super) fn corrupt(&mut self, name: &str, text: &str, with: u8) {
        let bytes = self.file(name);
        let offsets: Vec<_> = memchr::memmem::find_iter(bytes, text).collect();
        assert!(!offsets.is_empty(), "{text} is not in {name}");
        for offset in offsets {
            bytes[offset + text.len() - 1] = with;
        }
    }

    pub(super) fn lose_database_changes(&mut self) {
        let early = self.early_database.clone();
        self.files.insert(DATABASE.into(), early);
    }
}

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

/// A cluster on loopback addresses in a private network namespace.
pub(super) struct Fixture {
    members: BTreeMap<usize, Process>,
    dir: TempDir,
    pub(super) etcd: PathBuf,
    /// Third byte of its addresses, which distinguishes them from those of other fixtures.
    network: usize,
    size: usize,
    early: BTreeMap<usize, Vec<u8>>,
    /// How many writes were acknowledged.
    pub(super) acked: usize,
}

impl Fixture {
    /// Starts `size` members, empty or from a restored snapshot, and makes the early writes.
    pub(super) async fn start(network: usize, etcd: &Path, size: usize, restored: bool) -> Fixture {
        go_offline();
        let mut fixture = Fixture {
            members: BTreeMap::new(),
            dir: tempfile::tempdir().unwrap(),
            etcd: etcd.to_owned(),
            network,
            size,
            early: BTreeMap::new(),
            acked: 0,
        };
        for member in 0..size {
            if restored {
                fixture.restore(member);
            }
            fixture.boot(member, "new");
        }
        fixture.write(0, EARLY).await;
        for member in 0..size {
            let database = fixture.data(member).join("member").join(DATABASE);
            let has_all =
                || written_keys(&fs::read(&database).unwrap_or_default()).len() == 2 * EARLY;
            wait::until_true("the early writes in the database", TIMEOUT, has_all).unwrap();
            let mut client = fixture.client(member).await;
            let status = client.status().await.unwrap();
            let (minor, _) = status.version().rsplit_once('.').unwrap();
            let decided = format!("clusterVersion{minor}.0");
            let knows_release = || {
                let bytes = fs::read(&database).unwrap();
                memchr::memmem::find(&bytes, decided.as_bytes()).is_some()
            };
            wait::until_true("the cluster's release", TIMEOUT, knows_release).unwrap();
            // Its pages are written before the meta page that refers to them.
            client.hash().await.unwrap();
            fixture.early.insert(member, fs::read(&database).unwrap());
        }
        fixture
    }

    fn url(&self, member: usize, port: u16) -> String {
        format!("http://127.1.{}.{}:{port}", self.network, member + 1)
    }

    fn data(&self, member: usize) -> PathBuf {
        self.dir.path().join(format!("data-{member}"))
    }

    fn member_flags(&self, member: usize) -> [String; 4] {
        let peers = (0..self.size).map(|it| format!("m{it}={}", self.url(it, 2380)));
        [
            format!("--name=m{member}"),
            format!("--data-dir={}", self.data(member).display()),
            format!("--initial-cluster={}", Vec::from_iter(peers).join(",")),
            format!("--initial-advertise-peer-urls={}", self.url(member, 2380)),
        ]
    }

    fn restore(&self, member: usize) {
        let snapshots = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/snapshots");
        let snapshot = snapshots.join("etcd-3.4-nocompact.snapshot.db");
        let flags = self.member_flags(member);
        let mut words = vec!["snapshot", "restore", snapshot.to_str().unwrap(), "--yes"];
        // These tests count revisions from the snapshot's.
        words.push("--bump-revision=0");
        words.extend(flags.iter().map(String::as_str));
        operator::run_expecting(self.dir.path(), 0, &words);
    }

    pub(super) fn boot(&mut self, member: usize, state: &str) {
        let mut command = Command::new(&self.etcd);
        command.args(self.member_flags(member)).args([
            format!("--initial-cluster-state={state}"),
            format!("--listen-peer-urls={}", self.url(member, 2380)),
            format!("--listen-client-urls={}", self.url(member, 2379)),
            format!("--advertise-client-urls={}", self.url(member, 2379)),
            "--snapshot-count=20".to_owned(),
            "--strict-reconfig-check=false".to_owned(),
        ]);
        let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        self.members.insert(member, Process(child.unwrap()));
    }

    pub(super) fn kill(&mut self, member: usize) {
        self.members.remove(&member);
    }

    /// A client of a member that serves.
    pub(super) async fn client(&self, member: usize) -> Client {
        let url = self.url(member, 2379);
        wait_healthy(&url, None, TIMEOUT).await.unwrap();
        connect(&url, None, TIMEOUT).await.unwrap()
    }

    /// Adds a learner, and waits until it has every write.
    pub(super) async fn add_learner(&mut self) {
        let (learner, options) = (self.size, MemberAddOptions::new().with_is_learner());
        let (mut client, url) = (self.client(0).await, self.url(learner, 2380));
        client.member_add([url], Some(options)).await.unwrap();
        self.size += 1;
        self.boot(learner, "existing");
        let last = value(self.acked - 1);
        let has_all = || {
            let files = self.disk(learner).files.into_iter();
            let mut kept = files.filter(|(name, _)| [LOG, DATABASE].contains(&name.as_str()));
            kept.any(|(_, bytes)| written_keys(&bytes).contains(&last))
        };
        wait::until_true("the learner to catch up", TIMEOUT, has_all).unwrap();
    }

    /// Makes more writes through a member.
    pub(super) async fn write(&mut self, member: usize, count: usize) {
        let client = self.client(member).await;
        for number in self.acked..self.acked + count {
            let put = async || Ok(client.clone().put(key(number), value(number), None).await?);
            wait::until_async("a write", TIMEOUT, put).await.unwrap();
        }
        self.acked += count;
    }

    /// The files of a member as they are now.
    pub(super) fn disk(&self, member: usize) -> Disk {
        let mut disk = Disk {
            early_database: self.early.get(&member).cloned().unwrap_or_default(),
            ..Disk::default()
        };
        for folder in ["snap", "wal"] {
            let listed = fs::read_dir(self.data(member).join("member").join(folder));
            for entry in listed.into_iter().flatten().flatten() {
                let name = format!("{folder}/{}", entry.file_name().display());
                let Some(file) = File::open(entry.path())
                    .ok()
                    .filter(|_| !name.ends_with(".tmp"))
                else {
                    continue;
                };
                let mut bytes = Vec::new();
                (&file).take(4 << 20).read_to_end(&mut bytes).unwrap();
                if name == LOG {
                    disk.log_length = file.metadata().unwrap().len();
                    bytes.truncate(etcdha_formats::datadir::wal::used_bytes(&bytes));
                }
                disk.files.insert(name, bytes);
            }
        }
        disk
    }

    /// Kills all members, and returns their files.
    pub(super) fn power_off(&mut self) -> Vec<Disk> {
        self.members.clear();
        (0..self.size).map(|member| self.disk(member)).collect()
    }

    /// Recovers from these disks with the fixture's etcd.
    pub(super) fn recover(&self, disks: &[Disk]) -> Recovered {
        Hosts::with(disks).recover(&[&format!("--etcd-binary={}", self.etcd.display())])
    }
}

/// An operator's directory with the root directories of hosts `m0`, `m1` and so on.
pub(super) struct Hosts(pub(super) TempDir);

/// The result of a recovery.
pub(super) struct Recovered {
    pub(super) code: Option<i32>,
    /// The messages, without line breaks.
    pub(super) messages: String,
    pub(super) is_complete: bool,
    /// The keys and values in the snapshot.
    found: BTreeSet<String>,
}

impl Hosts {
    pub(super) fn with(disks: &[Disk]) -> Hosts {
        let dir = tempfile::tempdir().unwrap();
        let mut text = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
                        topology: external\netcd: {version: 3.5.16}\nmembers:\n"
            .to_owned();
        for (number, disk) in disks.iter().enumerate() {
            let address = format!("203.0.113.{}", number + 1);
            text += &format!("- {{name: m{number}, address: {address}, root: m{number}}}\n");
            let data = dir.path().join(format!("m{number}/var/lib/etcd"));
            fs::create_dir_all(&data).unwrap();
            for (name, bytes) in &disk.files {
                let path = data.join("member").join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(&path, bytes).unwrap();
                if name == LOG {
                    let file = File::options().write(true).open(path).unwrap();
                    file.set_len(disk.log_length).unwrap();
                }
            }
        }
        fs::write(dir.path().join("etcdha.yaml"), text).unwrap();
        Hosts(dir)
    }

    pub(super) fn recover(&self, more: &[&str]) -> Recovered {
        let dir = self.0.path();
        let line = "recover rescued.db --save-only --scratch=. -o json \
                    --endpoints=http://127.0.0.1:1";
        let words: Vec<_> = line.split(' ').chain(more.iter().copied()).collect();
        // The machine may have an etcd of its own.
        let output = capture(operator::etcdha(dir, &words).env("PATH", dir)).unwrap();
        let is_saved = output.status.success();
        Recovered {
            code: output.status.code(),
            messages: Vec::from_iter(output.stderr.split_whitespace()).join(" "),
            is_complete: is_saved && json(&output.stdout)["complete"].as_bool().unwrap(),
            found: written_keys(&fs::read(dir.join("rescued.db")).unwrap_or_default()),
        }
    }
}

impl Recovered {
    /// How many writes the snapshot has, from the first on.
    pub(super) fn writes(&self) -> usize {
        let has = |number: &usize| {
            [key(*number), value(*number)]
                .iter()
                .all(|it| self.found.contains(it))
        };
        (0..).take_while(has).count()
    }

    /// Asserts the number of writes, that there is no later one, the completeness claim, and parts
    /// of the messages.
    #[track_caller]
    pub(super) fn expect(&self, writes: usize, is_complete: bool, words: &[&str]) {
        let found = (self.code, self.writes(), self.found.len(), self.is_complete);
        assert_eq!(
            found,
            (Some(0), writes, 2 * writes, is_complete),
            "{}",
            self.messages
        );
        self.assert_messages(words);
    }

    #[track_caller]
    pub(super) fn assert_messages(&self, words: &[&str]) {
        for words in words {
            assert!(self.messages.contains(words), "{words}: {}", self.messages);
        }
    }
}
