//! Packages that are made from one host turn bare ones into nodes.

use std::fs::{self, DirEntry};

use etcdha_model::{Sha256, hex};
use etcdha_testbed::kubernetes::{KUBEADM_CONFIG, write_kubeadm_config};
use etcdha_testbed::{BedConfig, Host, wait};
use serde_json::json;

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

const TWO_PLATFORMS: &str = "localhost/two-platforms:1";

/// Gives a host what a pull leaves of such an image: the list of all platforms, and the contents
/// for its own. The other platform is one that the host could run, too. Returns the layer's digest.
fn add_image_for_two_platforms(host: &Host) -> String {
    let (own, compatible) = if cfg!(target_arch = "aarch64") {
        ("arm64", "arm")
    } else {
        ("amd64", "386")
    };
    let blob = |kind: &str, contents: &str| {
        let digest = hex(&Sha256::digest(contents.as_bytes()));
        host.write(&format!("/root/image/blobs/sha256/{digest}"), contents)
            .unwrap();
        let media_type = format!("application/vnd.oci.image.{kind}");
        json!({"mediaType": media_type, "digest": format!("sha256:{digest}"), "size": contents.len()})
    };
    // Two blocks of zeros are an empty tar archive.
    let layer = blob("layer.v1.tar", &"\0".repeat(1024));
    let rootfs = json!({"type": "layers", "diff_ids": [layer["digest"]]});
    let config = json!({"os": "linux", "architecture": own, "rootfs": rootfs});
    let config = blob("config.v1+json", &config.to_string());
    let manifest = json!({"schemaVersion": 2, "config": config, "layers": [layer]});
    let mut present = blob("manifest.v1+json", &manifest.to_string());
    present["platform"] = json!({"os": "linux", "architecture": own});
    let mut absent = present.clone();
    absent["digest"] = format!("sha256:{}", "0".repeat(64)).into();
    absent["platform"]["architecture"] = compatible.into();
    let list = json!({"schemaVersion": 2, "manifests": [present, absent]});
    let mut list = blob("index.v1+json", &list.to_string());
    list["annotations"] = json!({"io.containerd.image.name": TWO_PLATFORMS});
    let index = json!({"schemaVersion": 2, "manifests": [list]});
    host.write("/root/image/index.json", &index.to_string())
        .unwrap();
    host.write(
        "/root/image/oci-layout",
        r#"{"imageLayoutVersion":"1.0.0"}"#,
    )
    .unwrap();
    let import = format!(
        "tar -C /root/image -c oci-layout index.json blobs | ctr -n k8s.io images import --platform linux/{own} -"
    );
    host.check(&["sh", "-ec", &import]).unwrap();
    layer["digest"].as_str().unwrap().to_owned()
}

/// Runs `node packages` for a host with the test bed's images. Returns the file's name.
pub(crate) fn bundle(masters: &Masters, from: &str) -> &'static str {
    // It names the tag of the etcd image that the hosts have.
    write_kubeadm_config(masters.host(from), "").unwrap();
    add_image_for_two_platforms(masters.host(from));
    let image = format!("--image={TWO_PLATFORMS}");
    let source = ["--from", from, "--kubeadm-config", KUBEADM_CONFIG, &image];
    let file = "packages.tar.gz";
    masters.run_expecting(0, &[&["node", "packages", file], &source[..]].concat());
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
    let said = etcdha(&masters, 3, "node packages --from source --image nginx");
    assert!(said.contains("docker.io/library/nginx:latest"), "{said}");
    // This is what discard_unpacked_layers does after a pull.
    let source = masters.host("source");
    let layer = add_image_for_two_platforms(source);
    source
        .check(&["ctr", "-n=k8s.io", "content", "rm", &layer])
        .unwrap();
    write_kubeadm_config(source, "").unwrap();
    let options = format!("--kubeadm-config {KUBEADM_CONFIG} --image {TWO_PLATFORMS}");
    let said = etcdha(
        &masters,
        3,
        &format!("node packages --from source {options}"),
    );
    assert!(said.contains("discard_unpacked_layers"), "{said}");
    let file = bundle(&masters, "source");
    strip(masters.host("m1"));
    strip(masters.host("w1"));
    let said = etcdha(&masters, 3, "node packages --from m1");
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
