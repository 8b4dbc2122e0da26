//! The five hosts, and what happens to them outside of etcdha: they leave, lose disks and return.
//!
//! Invariant: the test has its own copy of the CA and of a client certificate, because any host may
//! lose its files.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use etcdha_testbed::etcd::ClientTls;
use etcdha_testbed::{Bed, BedConfig, EtcdRelease, Host, HostConfig, manifest};

use crate::cluster::Cluster;
use crate::operator::preinstall_binary;
use crate::support::PROGRAM;

/// The name of a host, and of its member.
pub(super) type Name = &'static str;

pub(super) const NAMES: [Name; 5] = ["m1", "m2", "m3", "m4", "m5"];
pub(super) const CA_KEY: &str = "/etc/kubernetes/pki/etcd/ca.key";
const PROGRAMS: &str = "/usr/local/sbin";
const DATA: &str = "/var/lib/etcd";
const MANIFEST: &str = "etcd.yaml";

/// What a host has lost when it starts again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    Nothing,
    /// etcd's data. The manifest stays, so etcd starts on an empty directory.
    Data,
    /// Data, manifest, certificates and receipts, as after a new installation.
    Everything,
}

pub(super) struct Hosts {
    pub(super) cluster: Cluster,
    /// Hosts that have been switched off since they last served the cluster. Only these may run an
    /// outdated one.
    pub(super) out_of_touch: BTreeSet<Name>,
    pub(super) release: EtcdRelease,
    pub(super) is_rotating: bool,
    with_second_address: Vec<(Name, Ipv4Addr)>,
}

impl Hosts {
    /// Starts a single member on m1, and sshd and a kubelet on all hosts.
    pub(super) async fn start(release: EtcdRelease) -> Hosts {
        let hosts = NAMES.map(|name| {
            HostConfig::named(name)
                .private(PROGRAMS)
                .root_disk(1200 << 20)
        });
        let config = BedConfig::new(PROGRAM);
        let bed = Bed::new(hosts.into_iter().fold(config, BedConfig::host)).unwrap();
        let mut cluster = Cluster::on(bed, release).await.by_ssh();
        for host in cluster.bed.hosts() {
            // The stand-in kubelet has every image.

            std::os::unix::fs::symlink("/bin/true", host.path(PROGRAMS).join("crictl")).unwrap();
        }
        let keep = |path: &Path| {
            let copy = cluster.dir.join(path.file_name().unwrap());
            fs::copy(path, &copy).unwrap();
            copy
        };
        keep(&cluster.host("m1").path(CA_KEY));
        cluster.tls = ClientTls {
            ca: keep(&cluster.tls.ca),
            cert: keep(&cluster.tls.cert),
            key: keep(&cluster.tls.key),
        };
        Hosts {
            cluster,
            out_of_touch: BTreeSet::new(),
            release,
            is_rotating: false,
            with_second_address: Vec::new(),
        }
    }

    pub(super) fn get(&self, name: Name) -> &Host {
        self.cluster.host(name)
    }

    pub(super) fn up(&self) -> Vec<Name> {
        select(|name| self.get(name).is_up())
    }

    pub(super) fn away(&self) -> Vec<Name> {
        select(|name| !self.get(name).is_up())
    }

    /// The host's own address, and the second one if it has got it.
    pub(super) fn addresses(&self, name: Name) -> Vec<Ipv4Addr> {
        let second = self.with_second_address.iter().filter(|it| it.0 == name);
        let first = [self.get(name).address()];
        first.into_iter().chain(second.map(|it| it.1)).collect()
    }

    pub(super) fn ensure_second_address(&mut self, name: Name) {
        if self.addresses(name).len() == 1 {
            let address = self.get(name).add_address().unwrap();
            self.with_second_address.push((name, address));
        }
    }

    pub(super) fn has_manifest(&self, name: Name) -> bool {
        self.get(name).manifest_path(MANIFEST).exists()
    }

    pub(super) fn has_data(&self, name: Name) -> bool {
        self.get(name).path(DATA).join("member/wal").exists()
    }

    /// Cuts the power, and takes from the disk what the host is to lose.
    pub(super) fn switch_off(&mut self, name: Name, loss: Loss) {
        self.out_of_touch.insert(name);
        let host = self.get(name);
        host.power_off().unwrap();
        if loss != Loss::Nothing {
            clear(&host.path(DATA), |_| true);
        }
        if loss == Loss::Everything {
            clear(&host.path("/etc/kubernetes/manifests"), |_| true);
            clear(&host.path("/etc/kubernetes"), |it| it != "manifests");
            clear(&host.path("/var/lib/etcdha"), |_| true);
            preinstall_binary(std::slice::from_ref(host));
        }
    }

    pub(super) fn switch_on(&self, name: Name) {
        self.get(name).power_on().unwrap();
    }

    /// Gives the CA's key to every host with certificates, as `kubeadm join --control-plane` does.
    pub(super) fn share_ca_key(&self) {
        for name in self.up() {
            let key = self.get(name).path(CA_KEY);
            if key.with_extension("crt").exists() && !key.exists() {
                fs::copy(self.cluster.dir.join("ca.key"), key).unwrap();
            }
        }
    }

    /// While the CA is rotated, keeps the test's copies like the files of a member.
    pub(super) fn follow_rotation(&self, serving: &[Name]) {
        let Some(name) = serving.first().filter(|_| self.is_rotating) else {
            return;
        };
        for file in [
            "ca.crt",
            "ca.key",
            "healthcheck-client.crt",
            "healthcheck-client.key",
        ] {
            let source = self.get(name).path(CA_KEY).with_file_name(file);
            if source.exists() {
                fs::copy(source, self.cluster.dir.join(file)).unwrap();
            }
        }
    }

    /// Writes a manifest that names no other member, as a stock `kubeadm upgrade` does.
    pub(super) fn write_stock_manifest(&self, name: Name) {
        let host = self.get(name);
        let text = manifest::kubeadm_etcd(host, self.release);
        host.write_manifest(MANIFEST, &text).unwrap();
    }

    /// Stops a host's etcd by hand: takes its manifest away, and restarts the host.
    pub(super) fn remove_manifest(&self, name: Name) {
        let host = self.get(name);
        host.kill_all();
        host.remove_manifest(MANIFEST).unwrap();
        host.start().unwrap();
    }

    /// Empties the data directory, except for what etcdha has set aside.
    pub(super) fn remove_data(&self, name: Name) {
        clear(&self.get(name).path(DATA), |it| !it.contains("etcdha-"));
    }

    /// Deletes the data that earlier removals and restores have set aside.
    pub(super) fn free_space(&self, name: Name) {
        let is_old = |it: &str| it.contains("etcdha-removed") || it.contains("etcdha-before");
        clear(&self.get(name).path(DATA), is_old);
    }

    /// The log files that rollbacks of restores have kept, on all hosts.
    pub(super) fn undone_logs(&self) -> Vec<PathBuf> {
        let kept = NAMES
            .iter()
            .flat_map(|it| entries(&self.get(it).path(DATA)));
        let kept = kept.filter(|path| file_name(path).contains("etcdha-undone"));
        let logs = kept.flat_map(|dir| [dir.join("member/wal"), dir.join("wal")]);
        logs.flat_map(|dir| entries(&dir)).collect()
    }
}

/// The hosts that meet a condition.
pub(super) fn select(condition: impl Fn(Name) -> bool) -> Vec<Name> {
    NAMES.into_iter().filter(|name| condition(name)).collect()
}

/// The hosts that a text names, in its order.
pub(super) fn named_in(text: &str) -> Vec<Name> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric());
    let names = words.filter_map(|word| NAMES.into_iter().find(|name| *name == word));
    names.collect()
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten();
    entries.map(|entry| entry.unwrap().path()).collect()
}

fn file_name(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

fn clear(dir: &Path, is_doomed: impl Fn(&str) -> bool) {
    for path in entries(dir) {
        if is_doomed(file_name(&path)) {
            let removed = fs::remove_dir_all(&path).or_else(|_| fs::remove_file(&path));
            removed.unwrap();
        }
    }
}
