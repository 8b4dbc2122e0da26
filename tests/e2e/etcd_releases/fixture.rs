//! Three hosts, each with an etcd binary that can be swapped.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use etcdha_testbed::etcd::wait_healthy;
use etcdha_testbed::{
    Binaries, EtcdRelease, KubeadmPki, KubeletConfig, Output, capture, etcd_version, manifest, wait,
};

use crate::cluster::Cluster;
use crate::support::{TIMEOUT, bed};

/// Which etcd a member runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    /// 3.5.16 of Debian trixie.
    Old,
    /// The newest that Debian has.
    New,
}

impl Program {
    fn path(self) -> PathBuf {
        let binaries = Binaries::find();
        match self {
            Program::Old => binaries.debian_etcd(EtcdRelease::V3_5).unwrap(),
            Program::New => binaries.new_etcd().unwrap(),
        }
    }

    /// The version that the binary reports.
    pub(super) fn version(self) -> String {
        etcd_version(&self.path()).unwrap()
    }
}

pub(super) const NAMES: [&str; 3] = ["m1", "m2", "m3"];

/// m1 runs, m2 and m3 wait.
pub(super) struct Fixture {
    pub(super) cluster: Cluster,
}

fn link(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("etcd-of-{name}"))
}

impl Fixture {
    pub(super) async fn with(program: Program) -> Fixture {
        let bed = bed(NAMES);
        let programs = bed.scratch().unwrap();
        for host in bed.hosts() {
            let path = link(&programs, host.name());
            symlink(program.path(), &path).unwrap();
            let kubelet = KubeletConfig::new().program("etcd", &path);
            host.start_kubelet(kubelet).unwrap();
        }
        let m1 = bed.host("m1");
        let tls = KubeadmPki::on(m1).unwrap().client();
        let pod = manifest::render_for("m1", m1.address().into(), "3.5.15");
        m1.write_manifest("etcd.yaml", &pod).unwrap();
        let endpoint = format!("https://{}:2379", m1.address());
        wait_healthy(&endpoint, Some(&tls), TIMEOUT).await.unwrap();
        let cluster = Cluster::from_bed(bed, tls);
        let file = cluster.file(EtcdRelease::V3_5, "");
        let version = format!("version: {}", program.version());
        let usual = format!("version: {}", EtcdRelease::V3_5.version());
        cluster.write_file(&file.replace(&usual, &version));
        Fixture { cluster }
    }

    /// Stops a member and starts it again, maybe with another etcd.
    pub(super) fn restart(&self, name: &str, program: Program) {
        let host = self.cluster.host(name);
        let manifest = host.manifest_path("etcd.yaml");
        let pod = fs::read_to_string(&manifest).unwrap();
        host.remove_manifest("etcd.yaml").unwrap();
        wait::until_true("etcd to end", TIMEOUT, || {
            host.pod("etcd").is_ok_and(|pod| pod.is_none())
        })
        .unwrap();
        let link = link(&self.cluster.dir, name);
        fs::remove_file(&link).unwrap();
        symlink(program.path(), &link).unwrap();
        host.write_manifest("etcd.yaml", &pod).unwrap();
    }

    /// Runs etcdha as the user `root` of etcd's own authentication.
    pub(super) fn as_root(&self, code: i32, password: &str, arguments: &[&str]) -> Output {
        let mut command = self.cluster.etcdha(arguments);
        command.env("ETCDHA_USER", format!("root:{password}"));
        let output = capture(&mut command).unwrap();
        let text = format!("{}{}", output.stdout, output.stderr);
        assert_eq!(output.status.code(), Some(code), "{arguments:?}\n{text}");
        output
    }

    pub(super) fn etcdctl(&self, arguments: &[&str]) -> Output {
        etcdctl(&self.cluster, EtcdRelease::V3_5, arguments)
    }
}

/// Runs etcdctl against the first member.
pub(super) fn etcdctl(cluster: &Cluster, release: EtcdRelease, arguments: &[&str]) -> Output {
    let tls = &cluster.tls;
    let mut command = std::process::Command::new(Binaries::find().etcdctl(release).unwrap());
    command
        .env("ETCDCTL_API", "3")
        .args(["--endpoints", &cluster.endpoints(&["m1"])[0]])
        .arg("--cacert")
        .arg(&tls.ca)
        .arg("--cert")
        .arg(&tls.cert)
        .arg("--key")
        .arg(&tls.key)
        .args(arguments);
    let output = capture(&mut command).unwrap();
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    output
}
