//! The steps that commands have only if a kube-apiserver uses the members.

use std::fs;

use etcdha_testbed::kubernetes::{ETCD, Kubeadm, Kubectl};
use etcdha_testbed::wait;

use super::fixture::{Fixture, MASTER};
use super::{ALL, lose_disk};
use crate::cluster::Cluster;
use crate::cluster_recover::etcd_flag;
use crate::kubernetes::masters::READY;
use crate::support::TIMEOUT;

const STEPS: [&str; 3] = [
    "kube-apiserver.yaml",
    "the new apiserver is ready",
    "a write through it",
];
const MAP: [&str; 3] = ["configmap", "kubeadm-config", "--namespace=kube-system"];

fn start(cluster: &Cluster) -> Kubectl<'_> {
    let host = cluster.host(MASTER);
    let kubeadm = Kubeadm::new(host, ETCD).unwrap().quick_keys();
    for pair in [
        "ca",
        "apiserver",
        "apiserver-kubelet-client",
        "front-proxy-ca",
        "front-proxy-client",
        "sa",
    ] {
        kubeadm.phase(&["certs", pair]).unwrap();
    }
    kubeadm.phase(&["kubeconfig", "all"]).unwrap();
    // Only a later phase gives admin.conf its rights.
    fs::copy(
        host.path("/etc/kubernetes/super-admin.conf"),
        host.path("/etc/kubernetes/admin.conf"),
    )
    .unwrap();
    kubeadm.phase(&["control-plane", "apiserver"]).unwrap();
    // The stand-in for the kubelet has no probes over TLS.
    let probes = regex::Regex::new(r"(?m)^    \w+Probe:\n(      .*\n)+").unwrap();
    let text = fs::read_to_string(host.manifest_path(STEPS[0])).unwrap();
    host.write_manifest(STEPS[0], &probes.replace_all(&text, ""))
        .unwrap();
    let kubectl = Kubectl::admin(host).unwrap();
    kubectl.wait_ready(READY).unwrap();
    kubectl
}

/// Writes a cluster file like the operator's, in which the master has no etcd.
fn declare(cluster: &Cluster, file: &str, more: &str) {
    let text = fs::read_to_string(cluster.dir.join("etcdha.yaml")).unwrap();
    let name = format!("- name: {MASTER}\n");
    let text = text.replace(&name, &format!("{name}  roles: [control-plane]\n"));
    fs::write(cluster.dir.join(file), text + more).unwrap();
}

/// The master looks like a node that has joined after the snapshot, but no step could restart its kubelet.
fn a_kubelet_without_systemd_is_left_to_the_operator(cluster: &Cluster) {
    let plan = wait::until("the plan of a recovery", TIMEOUT, || {
        let output = cluster.run(&["recover", "rescued.db", &etcd_flag(), "--dry-run"]);
        anyhow::ensure!(output.status.success(), "{output:?}");
        Ok(Vec::from_iter(output.stdout.split_whitespace()).join(" "))
    })
    .unwrap();
    assert!(!plan.contains("restart kubelet m5"), "{plan}");
    assert!(
        plan.contains("restart the kubelet on each such host"),
        "{plan}"
    );
}

/// All five hosts vote at first.
pub(super) async fn run(fixture: &mut Fixture) {
    let cluster = &fixture.cluster;
    let kubectl = start(cluster);
    let address = cluster.host(MASTER).add_address().unwrap();
    fixture.run_with_faults(
        &format!("member update {MASTER} --address={address}"),
        MASTER,
        &STEPS,
    );
    fixture.verify(&ALL).await;
    fixture.run_with_faults(&format!("member remove {MASTER}"), MASTER, &STEPS);
    fixture.verify(&ALL[..4]).await;

    let urls = cluster.endpoints(&ALL[..2]);
    let text = |urls: &[String]| {
        format!(
            "etcd:\n  external:\n    endpoints:\n    - {}\nkind: ClusterConfiguration\n",
            urls.join("\n    - ")
        )
    };
    let literal = format!("--from-literal=ClusterConfiguration={}", text(&urls[..1]));
    kubectl.wait_ready(READY).unwrap();
    kubectl
        .run(&[&["create"], &MAP[..], &[&literal]].concat())
        .unwrap();
    declare(cluster, "external.yaml", "topology: external\n");
    fixture.run_with_faults(
        "member promote m2 --config=external.yaml",
        "m2",
        &["kubeadm-config"],
    );
    let writes = fixture.writer.report().acked;
    fixture.verify(&ALL[..4]).await;

    fixture.has_quorum = false;
    for name in &ALL[2..4] {
        lose_disk(cluster.host(name));
    }
    declare(cluster, "etcdha.yaml", "");
    a_kubelet_without_systemd_is_left_to_the_operator(cluster);
    // The stand-in for the kubelet registers no Node, so the recovery must not wait for one.
    fs::remove_file(cluster.host(MASTER).path("/etc/kubernetes/kubelet.conf")).unwrap();
    fixture.run_with_faults(
        &format!("recover rescued.db {} --timeout=2s", etcd_flag()),
        "m1",
        &STEPS,
    );
    kubectl.wait_ready(READY).unwrap();
    cluster.assert_has_writes("m2", &writes).await;
    let found = kubectl.get_json(&MAP).unwrap();
    let found = found["data"]["ClusterConfiguration"].as_str().unwrap();
    assert!(urls.iter().all(|url| found.contains(url)), "{found}");
}
