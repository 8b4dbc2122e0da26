//! Packages that are made from one host turn bare ones into nodes.

use std::fs::{self, DirEntry};

use etcdha_testbed::kubernetes::{KUBEADM_CONFIG, write_kubeadm_config};
use etcdha_testbed::{BedConfig, Host, wait};

use super::masters::{Masters, READY};
use crate::support::PROGRAM;

/// Takes Kubernetes, containerd, their units and all images from a host that has not joined.
pub(crate) fn strip(host: &Host) {
    let script = "systemctl disable --now kubelet containerd
        cd /usr/lib/systemd/system
        rm -r kubelet.service* containerd.service /etc/containerd /etc/kubernetes /usr/lib/cni
        rm -rf /var/lib/containerd /run/containerd
        cd /usr/bin
        rm kubeadm kubelet kubectl containerd* ctr runc ../sbin/runc
        systemctl daemon-reload";
    host.check(&["sh", "-ec", script]).unwrap();
}

/// Runs `bundle packages` for a host with the test bed's images. Returns the file's name.
pub(crate) fn bundle(masters: &Masters, from: &str) -> &'static str {
    // It names the tag of the etcd image that the hosts have.
    write_kubeadm_config(masters.host(from), "").unwrap();
    let source = ["--from", from, "--kubeadm-config", KUBEADM_CONFIG];
    let file = "packages.tar.gz";
    masters.run_expecting(0, &[&["bundle", "packages", file], &source[..]].concat());
    file
}

#[test]
fn bare_hosts_become_a_cluster() {
    let hosts = BedConfig::new(PROGRAM).systemd_hosts(&["m1", "w1", "source"]);
    let mut masters = Masters::booted(hosts);
    masters.declare("stacked", &[("m1", ""), ("w1", "roles: [worker]")]);
    let etcdha = |masters: &Masters, code, line: &str| {
        let output = masters.run_expecting(code, &Vec::from_iter(line.split(' ')));
        output.stdout + &output.stderr
    };
    let said = etcdha(&masters, 3, "bundle packages --from source --image nginx");
    assert!(said.contains("docker.io/library/nginx:latest"), "{said}");
    let file = bundle(&masters, "source");
    strip(masters.host("m1"));
    strip(masters.host("w1"));
    let said = etcdha(&masters, 3, "bundle packages --from m1");
    assert!(said.contains("m1: it has no kubeadm"), "{said}");

    let prepare = format!("node prepare --packages {file} --yes");
    etcdha(&masters, 0, &format!("{prepare} w1"));
    etcdha(&masters, 0, "undo --yes");
    let w1 = masters.host("w1");
    assert!(!w1.path("/usr/bin/kubelet").exists());
    assert!(w1.check(&["pidof", "containerd"]).is_err());

    let mut killed = masters.start(&Vec::from_iter(prepare.split(' ')));
    killed.wait_for(true, &["install kubeadm", "w1"]);
    let is_begun = |file: DirEntry| file.file_name().to_string_lossy().contains("kubelet");
    wait::until_true("a part of the kubelet", READY, || {
        let files = fs::read_dir(w1.path("/usr/bin")).unwrap();
        files.flatten().any(is_begun)
    })
    .unwrap();
    killed.kill();
    etcdha(&masters, 0, &prepare);
    for host in ["m1", "w1"].map(|name| masters.host(name)) {
        let units = ["systemctl", "is-enabled", "kubelet", "containerd"];
        assert_eq!(host.check(&units).unwrap().stdout, "enabled\nenabled\n");
        let find = [
            "find",
            "/usr/bin",
            "/usr/lib/cni",
            "/var/lib/etcdha",
            "-name",
        ];
        let partial = ["*etcdha-new*", "-o", "-name", "*.tar"];
        assert_eq!(
            host.check(&[&find[..], &partial].concat()).unwrap().stdout,
            ""
        );
    }
    let said = etcdha(&masters, 0, &prepare);
    assert!(said.contains("Nothing to do"), "{said}");

    masters.init("");
    masters.join().worker(masters.host("w1")).unwrap();
    masters.kubectl("m1").wait_ready(READY).unwrap();
    let said = etcdha(&masters, 4, "undo --yes");
    assert!(said.contains("has joined a cluster since"), "{said}");
    masters.kubectl("m1").is_ready().unwrap();
}
