//! Helpers shared by the end-to-end tests: hosts with a member, endpoints, timeouts.
//!
//! Invariant: every wait is limited by [`TIMEOUT`], so a hanging test ends by itself.

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::time::Duration;
use std::{env, fs};

use etcdha_testbed::etcd::{ClientTls, wait_healthy};
use etcdha_testbed::{
    Bed, BedConfig, Binaries, EtcdRelease, Host, HostConfig, KubeadmPki, KubeletConfig, Program,
    manifest,
};
use memchr::memmem;
use regex::bytes::Regex;

/// The test that acts as the `testbed` binary: see [`etcdha_testbed::entry`].
pub(crate) const PROGRAM: Program = Program::Test("support::program");

/// Longer than anything takes on a machine that is busy with compilers and shares half of its CPUs.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// Returns the path of the etcdha binary under test: the one that `ETCDHA` names, or else Cargo's.
pub(crate) fn binary() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| {
        let Some(named) = env::var_os("ETCDHA").filter(|it| !it.is_empty()) else {
            return env!("CARGO_BIN_EXE_etcdha").to_owned();
        };
        // The tests run it from other directories.
        let path = fs::canonicalize(named).expect("ETCDHA names an existing file");
        path.display().to_string()
    });
    &PATH
}

#[test]
fn program() {
    etcdha_testbed::entry("support::program");
}

/// Creates a bed of plain hosts.
pub(crate) fn bed<const N: usize>(names: [&str; N]) -> Bed {
    Bed::new(BedConfig::new(PROGRAM).hosts(names)).unwrap()
}

/// Creates a bed of one host with a separate disk for etcd.
pub(crate) fn bed_with_disk(name: &str, bytes: u64) -> Bed {
    let host = HostConfig::named(name).disk(bytes);
    Bed::new(BedConfig::new(PROGRAM).host(host)).unwrap()
}

/// Starts the kubelet stand-in with an etcd of a release.
pub(crate) fn start_kubelet(host: &Host, release: EtcdRelease) {
    let etcd = Binaries::find().etcd(release).unwrap();
    let mut config = KubeletConfig::new().program("etcd", &etcd);
    if release == EtcdRelease::V3_4 {
        let next = EtcdRelease::V3_5;
        config = config.program(
            &format!("etcd:{}-0", next.version()),
            &Binaries::find().etcd(next).unwrap(),
        );
    }
    host.start_kubelet(config).unwrap();
}

/// A kubeadm host with its single member.
#[derive(Debug)]
pub(crate) struct Member {
    /// Its client URL.
    pub(crate) endpoint: String,
    /// TLS files for its clients.
    pub(crate) tls: ClientTls,
}

impl Member {
    /// Starts a single member as kubeadm does, and returns when it answers.
    pub(crate) async fn start(host: &Host, release: EtcdRelease) -> Member {
        start_kubelet(host, release);
        let pki = KubeadmPki::on(host).unwrap();
        host.write_manifest("etcd.yaml", &manifest::kubeadm_etcd(host, release))
            .unwrap();
        let member = Member {
            tls: pki.client(),
            endpoint: format!("https://{}:2379", host.address()),
        };
        member.healthy().await;
        member
    }

    /// Waits until the member answers.
    pub(crate) async fn healthy(&self) {
        wait_healthy(&self.endpoint, Some(&self.tls), TIMEOUT)
            .await
            .unwrap();
    }
}

/// Returns the seed for a test's random choices: `PROPTEST_RNG_SEED`, or 1. So a commit gets the
/// same cases in every run, and `scripts/soak random` draws others.
pub(crate) fn seed() -> u64 {
    env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap())
}

/// Parses the output of `-o json`.
pub(crate) fn json(text: &str) -> serde_json::Value {
    serde_json::from_str(text).unwrap()
}

/// Returns what a pattern matches at each place where `start` stands: its first group if it has one,
/// or else all of it. A log of etcd has 64 MB, which the regular expressions alone would search for a
/// minute in the tests' unoptimized build.
pub(crate) fn matches_at<'a>(bytes: &'a [u8], start: &str, pattern: &Regex) -> Vec<&'a str> {
    let found = memmem::find_iter(bytes, start).filter_map(|at| {
        let groups = pattern.captures(&bytes[at..])?;
        str::from_utf8(groups.get(1).or(groups.get(0))?.as_bytes()).ok()
    });
    found.collect()
}

/// The keys of the test bed's writers in a database or a log, found without etcdha's readers.
pub(crate) fn written_keys(bytes: &[u8]) -> BTreeSet<String> {
    let key = Regex::new("^/testbed/[a-z0-9-]+/[0-9]{8}").unwrap();
    let keys = matches_at(bytes, "/testbed/", &key);
    keys.into_iter().map(str::to_owned).collect()
}
