//! The two commands of the README on other releases of Kubernetes and containerd than the usual
//! ones. `scripts/kubernetes --others` fetches them.

use etcdha_testbed::documents::ensure_keeps_shape;
use etcdha_testbed::{BedConfig, Binaries, Host, etcd_version};

use super::NAMES;
use super::apply::{read, run_pod};
use crate::kubernetes::masters::{ETCD, Masters};
use crate::support::{PROGRAM, json};

const NODES: [&str; 4] = ["m1", "m2", "m3", "w1"];

#[test]
fn one_master_becomes_three_on_kubernetes_1_22() {
    let masters = grown(|host| host.use_kubernetes("1.22.4"));
    assert_all_nodes_report(&masters, "kubeletVersion", "v1.22.4");
    assert_apiservers_report(&masters, "v1.22.4");
    each_master_may_die(&masters);
}

#[test]
fn one_master_becomes_three_on_kubernetes_1_30_with_containerd_1_7() {
    let masters = grown(|host| {
        host.use_kubernetes("1.30.3")?;
        host.use_containerd("1.7")
    });
    assert_all_nodes_report(&masters, "kubeletVersion", "v1.30.3");
    assert_all_nodes_report(&masters, "containerRuntimeVersion", "containerd://1.7.");
    assert_apiservers_report(&masters, "v1.30.3");
    each_master_may_die(&masters);
}

#[test]
fn one_master_becomes_three_with_containerd_2() {
    let masters = discovered(|host| host.use_containerd("2"));
    // The same run also upgrades etcd.
    let newest = etcd_version(&Binaries::find().new_etcd().unwrap()).unwrap();
    let file = std::fs::read_to_string(masters.file("etcdha.yaml")).unwrap();
    let file = file.replace(ETCD.version(), &newest);
    masters.operator().write("etcdha.yaml", &file).unwrap();
    grow(&masters);
    let manifest = read(masters.host("m1"), "/etc/kubernetes/manifests/etcd.yaml");
    assert!(manifest.contains(&format!("{newest}-0")), "{manifest}");
    assert_all_nodes_report(&masters, "containerRuntimeVersion", "containerd://2.");
    each_master_may_die(&masters);
}

fn grown(prepare: fn(&Host) -> anyhow::Result<()>) -> Masters {
    let masters = discovered(prepare);
    grow(&masters);
    masters
}

/// Prepares all hosts, sets up m1 and w1 with kubeadm, and writes a cluster file with m2 and m3.
fn discovered(prepare: fn(&Host) -> anyhow::Result<()>) -> Masters {
    let mut masters = Masters::booted(BedConfig::new(PROGRAM).systemd_hosts(&NODES));
    for name in NODES {
        prepare(masters.host(name)).unwrap();
    }
    masters.init("");
    masters.join().worker(masters.host("w1")).unwrap();
    let first = format!("admin@{}", masters.host("m1").address());
    let second = format!("--member=m2={}", masters.host("m2").address());
    let third = format!("--member=m3={}", masters.host("m3").address());
    masters.run_expecting(0, &["discover", &first, &second, &third]);
    masters
}

fn grow(masters: &Masters) {
    let output = masters.run_expecting(0, &["apply", "--yes", "-o", "json"]);
    let result = json(&output.stdout);
    assert_eq!(
        result["controlPlane"]["toleratesMasterFailure"], true,
        "{result:#}"
    );
    ensure_keeps_shape("cc048fb/output/apply.json", &result).unwrap();
    masters.wait_healthy();
}

fn assert_all_nodes_report(masters: &Masters, field: &str, start: &str) {
    for name in NODES {
        let node = masters.kubectl("m1").get_json(&["node", name]).unwrap();
        let value = node["status"]["nodeInfo"][field].as_str().unwrap();
        assert!(value.starts_with(start), "{name}: {field} is {value}");
    }
}

fn assert_apiservers_report(masters: &Masters, version: &str) {
    let status = masters.status();
    let apiservers = status["apiservers"].as_array().unwrap();
    let versions: Vec<_> = apiservers.iter().map(|server| &server["version"]).collect();
    assert_eq!(versions, [version; 3]);
}

/// The worker's kubelet can start a new pod only if it still reaches an apiserver.
fn each_master_may_die(masters: &Masters) {
    for (index, name) in NAMES.into_iter().enumerate() {
        let survivor = NAMES[(index + 1) % NAMES.len()];
        masters.host(name).power_off().unwrap();
        run_pod(masters, survivor, &format!("without-{name}"));
        masters.host(name).power_on().unwrap();
        masters.wait_healthy();
    }
}
