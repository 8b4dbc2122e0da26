//! Helpers shared by the end-to-end tests: hosts with a member, endpoints, timeouts.
//!
//! Invariant: every wait is limited by [`TIMEOUT`], so a hanging test ends by itself.

use std::collections::BTreeSet;
use std::env;
use std::time::Duration;

use etcdha_testbed::etcd::{ClientTls, wait_healthy};
use etcdha_testbed::{
    Bed, BedConfig, Binaries, EtcdRelease, Host, HostConfig, KubeadmPki, KubeletConfig, Program,
    manifest,
};

/// The test that acts as the `testbed` binary: see [`etcdha_testbed::entry`].
pub(crate) const PROGRAM: Program = Program::Test("support::program");

/// Longer than anything takes on a machine that is busy with compilers and shares half of its CPUs.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// The etcdha binary under test.
pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_etcdha");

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

/// Chooses the steps at which a fault is injected: all with `ETCDHA_SOAK`, else every fourth. Four
/// consecutive values of `PROPTEST_RNG_SEED` cover them all.
#[derive(Debug)]
pub(crate) struct StepSample {
    /// Every step seen so far, chosen or not.
    pub(crate) seen: BTreeSet<String>,
    /// How many of them were chosen.
    pub(crate) chosen: usize,
    stride: usize,
    offset: usize,
}

impl StepSample {
    /// Tests of the same command pass different shifts, so that they choose different steps.
    pub(crate) fn new(shift: usize) -> StepSample {
        let stride = env::var_os("ETCDHA_SOAK").map_or(4, |_| 1);
        let seed = env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse::<usize>().unwrap());
        StepSample {
            seen: BTreeSet::new(),
            chosen: 0,
            stride,
            offset: seed % stride + shift,
        }
    }

    /// Returns whether to inject the fault at this step. Never true for a step seen before.
    pub(crate) fn should_inject(&mut self, step: String) -> bool {
        let is_due =
            self.seen.insert(step) && (self.seen.len() + self.offset).is_multiple_of(self.stride);
        self.chosen += usize::from(is_due);
        is_due
    }
}

/// Parses the output of `-o json`.
pub(crate) fn json(text: &str) -> serde_json::Value {
    serde_json::from_str(text).unwrap()
}
