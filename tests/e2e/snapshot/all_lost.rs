//! The fixture for `etcdha restore`: three members with data, a snapshot, later
//! changes, and a disaster.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

use etcd_client::{Client, WatchOptions};
use etcdha_testbed::etcd::{Acked, connect, load, wait_healthy};
use etcdha_testbed::{BedConfig, EtcdRelease, HostConfig, verify};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::member_add::run::Run;
use crate::operator::Access;
use crate::support::{PROGRAM, TIMEOUT};

pub(super) const NAMES: [&str; 3] = ["m1", "m2", "m3"];

/// How far a restore bumps the revision.
pub(super) const BUMP: i64 = 1_000_000_000;

/// Space for the old data, the new data next to it, and a member that joins later.
const DISK: u64 = 800 << 20;

/// Three members, their snapshot, and what they held then.
pub(super) struct Fixture {
    pub(super) cluster: Cluster,
    pub(super) before: Vec<Acked>,
    pub(super) later: Vec<Acked>,
    /// The revision of the snapshot.
    pub(super) revision: i64,
}

impl Fixture {
    /// Grows a cluster, saves a snapshot, and writes more. m3 has its own disk.
    pub(super) async fn new(release: EtcdRelease) -> Fixture {
        Self::with_access(release, Access::Ssh).await
    }

    /// The same, with this method of accessing the hosts.
    pub(super) async fn with_access(release: EtcdRelease, access: Access) -> Fixture {
        let config = BedConfig::new(PROGRAM).hosts(["m1", "m2"]);
        let config = config.host(HostConfig::named("m3").disk(DISK));
        let bed = etcdha_testbed::Bed::new(config).unwrap();
        let mut cluster = Cluster::on(bed, release).await;
        cluster.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
        if access == Access::Ssh {
            cluster = cluster.by_ssh();
        }
        let before = cluster.load(500).await;
        let saved = cluster.run_expecting(0, &["snapshot", "save", "etcd.db", "-o", "json"]);
        let saved: Value = serde_json::from_str(&saved.stdout).unwrap();
        let endpoint = &cluster.endpoints(&["m2"])[0];
        let later = load(endpoint, Some(&cluster.tls), "later/", 40, 100).await;
        Fixture {
            revision: saved["record"]["revision"].as_i64().unwrap(),
            later: later.unwrap(),
            before,
            cluster,
        }
    }

    pub(super) async fn client(&self, name: &str) -> Client {
        let endpoint = &self.cluster.endpoints(&[name])[0];
        connect(endpoint, Some(&self.cluster.tls), TIMEOUT)
            .await
            .unwrap()
    }

    /// Every host loses power and all of etcd's data.
    pub(super) fn lose_all_data(&self) {
        for name in NAMES {
            self.lose(name);
        }
        for name in NAMES {
            self.cluster.host(name).start().unwrap();
        }
    }

    pub(super) fn lose(&self, name: &str) {
        let host = self.cluster.host(name);
        host.kill_all();
        let _ = fs::remove_dir_all(host.path("/var/lib/etcd/member"));
    }

    /// Moves a member's data to another directory on its host and leaves an absolute symlink, as an
    /// administrator would. Returns the link and the data directory, as paths on the host.
    pub(super) fn link_data(&self, name: &str) -> [&'static str; 2] {
        let [link, disk] = ["/var/lib/etcd/data", "/var/lib/etcd/disk"];
        let host = self.cluster.host(name);
        host.kill_all();
        fs::create_dir(host.path(disk)).unwrap();
        fs::rename(
            host.path("/var/lib/etcd/member"),
            host.path(disk).join("member"),
        )
        .unwrap();
        symlink(disk, host.path(link)).unwrap();
        let manifest = host.manifest_path("etcd.yaml");
        let text = fs::read_to_string(&manifest).unwrap();
        fs::write(manifest, text.replace("/var/lib/etcd", link)).unwrap();
        host.start().unwrap();
        [link, disk]
    }

    pub(super) fn restore<'a>(&self, more: &[&'a str]) -> Vec<&'a str> {
        let mut args = vec!["restore", "etcd.db", "--yes"];
        args.extend(more);
        args
    }

    pub(super) fn command(&self, more: &[&str]) -> Command {
        self.cluster.etcdha(&self.restore(more))
    }

    pub(super) fn start(&self, more: &[&str]) -> Run {
        Run::of(self.command(more), TIMEOUT * 2)
    }

    /// Asserts that these members have the snapshot's keys, no later ones, and the same hash.
    pub(super) async fn assert_restored(&self, names: &[&str]) {
        let tls = Some(&self.cluster.tls);
        for endpoint in self.cluster.endpoints(names) {
            wait_healthy(&endpoint, tls, TIMEOUT).await.unwrap();
        }
        let endpoints = self.cluster.endpoints(names);
        for name in names {
            let mut client = self.client(name).await;
            self.cluster.assert_has_writes(name, &self.before).await;
            let later = client.get(self.later[0].key.as_str(), None).await.unwrap();
            assert_eq!(later.count(), 0, "{name}");
            assert_eq!(
                client.member_list().await.unwrap().members().len(),
                names.len()
            );
        }
        let mut client = self.client(names[0]).await;
        let response = client.put("after", "x", None).await.unwrap();
        let newest = response.header().unwrap().revision();
        assert!(newest > self.revision + BUMP, "{newest}");
        verify::same_hash(&endpoints, tls, newest).await.unwrap();
    }

    /// Asserts that all is as before the restore: every key, including the later ones, and no
    /// leftovers.
    pub(super) async fn assert_unchanged(&self) {
        let tls = Some(&self.cluster.tls);
        for endpoint in self.cluster.endpoints(&NAMES) {
            wait_healthy(&endpoint, tls, TIMEOUT).await.unwrap();
        }
        let mut all = self.before.clone();
        all.extend(self.later.iter().cloned());
        self.cluster.verify(&NAMES, &all).await;
        for name in NAMES {
            assert_eq!(self.leftovers(name), Vec::<PathBuf>::new(), "{name}");
            // On a mounted root, and by ssh.
            for state in [self.cluster.dir.join("state"), "/var/lib/etcdha".into()] {
                let aside = self
                    .cluster
                    .host(name)
                    .path(state)
                    .join("backups/set-aside");
                assert_eq!(etcdha_host::files::list(&aside).unwrap(), [""; 0], "{name}");
            }
        }
    }

    /// The directories that etcdha has created next to a member's data, or inside its mount.
    pub(super) fn leftovers(&self, name: &str) -> Vec<PathBuf> {
        let host = self.cluster.host(name);
        let mut found = Vec::new();
        for directory in ["/var/lib", "/var/lib/etcd"] {
            let directory = host.path(directory);
            for name in etcdha_host::files::list(&directory).unwrap() {
                if name.contains(".etcdha-") || name.contains(".part-") {
                    found.push(directory.join(name));
                }
            }
        }
        found
    }

    /// Asserts that a new watch from the snapshot's revision is cancelled as compacted.
    pub(super) async fn old_watches_fail(&self) {
        let mut client = self.client("m1").await;
        let old = WatchOptions::new().with_start_revision(self.revision + 1);
        let mut watch = client.watch("later/", Some(old)).await.unwrap();
        loop {
            let response = watch.message().await.unwrap().unwrap();
            assert!(response.events().is_empty(), "{response:?}");
            if response.canceled() {
                assert_eq!(response.compact_revision(), self.revision + BUMP);
                return;
            }
        }
    }
}
