//! kubeadm's external etcd: static pods under kubelets that belong to no cluster.

use std::fs;

use etcdha_testbed::kubernetes::{KUBEADM_CONFIG, Kubernetes, write_kubeadm_config};
use etcdha_testbed::{BedConfig, Host, wait};

use super::fixture::{NAMES, assert_has, etcdha, shell};
use crate::kubernetes::masters::{ETCD, Masters, READY};
use crate::support::PROGRAM;

const KUBELET: &str = "apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: false}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
address: 127.0.0.1
cgroupDriver: systemd
staticPodPath: /etc/kubernetes/manifests
failSwapOn: false
evictionHard: {memory.available: 1%, nodefs.available: 1%, nodefs.inodesFree: 1%, imagefs.available: 1%}
imageGCHighThresholdPercent: 100
";

fn start_standalone_kubelet(host: &Host) {
    host.write("/etc/kubelet.yaml", KUBELET).unwrap();
    host.write(
        "/etc/systemd/system/kubelet.service.d/20-etcd.conf",
        "[Service]\nExecStart=\nExecStart=/usr/bin/kubelet --config=/etc/kubelet.yaml\n",
    )
    .unwrap();
    shell(host, "systemctl daemon-reload; systemctl restart kubelet");
}

/// Runs etcdctl against a member, until it succeeds.
fn etcdctl(hosts: &Masters, name: &str, line: &str) -> String {
    let (host, pki) = (hosts.host(name), "/etc/kubernetes/pki/etcd");
    let program = etcdha_testbed::Binaries::find().etcdctl(ETCD).unwrap();
    let line = format!(
        "{} --endpoints={} --cacert={pki}/ca.crt --cert={pki}/peer.crt --key={pki}/peer.key {line}",
        host.install(&program).unwrap().display(),
        hosts.urls(&[name]),
    );
    let run = || host.check(&Vec::from_iter(line.split(' ')));
    wait::until(&line, READY, run).unwrap().stdout
}

#[test]
fn kubeadm_pods_on_their_own_hosts_live_through_all_commands() {
    let hosts = Masters::booted(BedConfig::new(PROGRAM).systemd_hosts(&NAMES));
    let [e1, e2, e3] = NAMES.map(|name| hosts.host(name));
    [e1, e2, e3].into_iter().for_each(start_standalone_kubelet);
    write_kubeadm_config(e1, "").unwrap();
    let certificates = ["ca", "server", "peer", "healthcheck-client"];
    let phases = certificates.map(|it| format!("certs etcd-{it}"));
    for phase in phases.iter().map(String::as_str).chain(["etcd local"]) {
        let line = format!("kubeadm init phase {phase} --config {KUBEADM_CONFIG}");
        shell(e1, &line);
    }
    etcdctl(&hosts, "e1", "put word first");

    let (second, third) = (e2.address(), e3.address());
    let discover = format!("discover e1 --member e2={second} --member e3={third}");
    etcdha(&hosts, 0, &discover);
    etcdha(&hosts, 0, "member add --yes");
    let tag = Kubernetes::find().etcd_tag(ETCD).unwrap();
    let manifest = fs::read_to_string(e3.manifest_path("etcd.yaml")).unwrap();
    assert_has(&manifest, &format!("registry.k8s.io/etcd:{tag}-0"));
    let status = etcdha(&hosts, 0, "status");
    assert!(!status.contains("differs"), "{status}");
    etcdha(&hosts, 0, "certs renew --yes");
    etcdha(&hosts, 0, "certs check");

    // One pod keeps running without its certificates, and the other one is stopped by the kubelet.
    shell(e2, "rm -r /etc/kubernetes/pki");
    shell(
        e3,
        "rm -r /etc/kubernetes/pki /etc/kubernetes/manifests/etcd.yaml",
    );
    let repaired = etcdha(&hosts, 0, "restore --files-only --yes");
    assert_has(&repaired, "The files of e2, e3 are back");
    etcdha(&hosts, 0, "status");

    e2.power_off().unwrap();
    fs::remove_dir_all(e2.path("/var/lib/etcd/member")).unwrap();
    e2.power_on().unwrap();
    let kubelet = || e2.check(&["curl", "-fsS", "http://127.0.0.1:10248/healthz"]);
    wait::until("the kubelet", READY, kubelet).unwrap();
    etcdha(&hosts, 0, "member replace e2 --yes");

    etcdha(&hosts, 0, "snapshot save etcd.db");
    etcdctl(&hosts, "e2", "put word second");
    let restore = "restore etcd.db --replace-running --yes";
    etcdha(&hosts, 0, restore);
    assert_eq!(etcdctl(&hosts, "e3", "get word"), "word\nfirst\n");

    etcdctl(&hosts, "e3", "put word third");
    e1.power_off().unwrap();
    e2.power_off().unwrap();
    let recover = "recover rescued.db --without e1,e2 --ssh-timeout 5s --yes";
    etcdha(&hosts, 0, recover);
    assert_eq!(etcdctl(&hosts, "e3", "get word"), "word\nthird\n");
}
