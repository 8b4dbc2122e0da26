//! kubeadm's own commands on a running cluster that etcdha has grown.
//!
//! `kubeadm upgrade apply` can't run here: there is one release of Kubernetes, and no registry.

use std::fs;
use std::net::TcpStream;

use etcdha_testbed::kubernetes::{Api, ApiClients, Kubernetes};
use etcdha_testbed::{Output, wait};
use serde_json::Value;

use super::masters::{Masters, READY};

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

/// The test hosts have no CoreDNS, and their `pause` does not know the `-v` of kubeadm's test job.
const IGNORE: &str =
    "--ignore-preflight-errors=CreateJob,CoreDNSUnsupportedPlugins,CoreDNSMigration";

/// With this flag, a member whose disk is empty does not bootstrap a new cluster.
const JOINS: &str = "--initial-cluster-state=existing";

fn ensure_kubeadm(masters: &Masters, name: &str, words: &[&str]) -> Output {
    let words = [&["kubeadm"], words].concat();
    masters.host(name).check(&words).unwrap()
}

/// The mirror pod of a static pod, once the kubelet has made it.
fn mirrored(masters: &Masters, name: &str) -> Value {
    let words = ["pod", name, "--namespace=kube-system"];
    let what = format!("the mirror pod {name}");
    wait::until(&what, READY, || masters.kubectl("m1").get_json(&words)).unwrap()
}

/// The members that etcdha and kubeadm added hold the same data.
fn three_members_are_equal(masters: &Masters) {
    let verified = masters.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
    for part in ["Nothing to do", "3 voting members", "HashKV"] {
        assert!(verified.stdout.contains(part), "{}", verified.stdout);
    }
}

fn etcd_manifest(masters: &Masters, name: &str) -> String {
    fs::read_to_string(masters.host(name).manifest_path("etcd.yaml")).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn kubeadm_joins_a_master_to_a_grown_cluster_and_upgrades_it() {
    let masters = Masters::initialized(&NAMES);
    masters.join().worker(masters.host("m2")).unwrap();
    masters.declare_stacked(&NAMES);
    masters.run_expecting(0, &["member", "add", "m2", "--yes", "--allow-two"]);
    let pod = mirrored(&masters, "etcd-m2");
    let advertised = "kubeadm.kubernetes.io/etcd.advertise-client-urls";
    let url = &pod["metadata"]["annotations"][advertised];
    assert_eq!(*url, masters.urls(&["m2"]), "{pod}");
    masters.add_apiservers(&["m2"]);
    for pod in ["apiserver", "controller-manager", "scheduler"] {
        mirrored(&masters, &format!("kube-{pod}-m2"));
    }

    // kubeadm finds both members by their pods, dials them and adds its own.
    masters.join().master(masters.host("m3")).unwrap();
    let etcd = etcd_manifest(&masters, "m3");
    for name in NAMES {
        let peer = format!("{name}=https://{}:2380", masters.host(name).address());
        assert!(etcd.contains(&peer), "{peer} is not in {etcd}");
    }
    // With two voters, m1 could not be restarted.
    assert!(!etcd_manifest(&masters, "m1").contains(JOINS));
    masters.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
    assert!(etcd_manifest(&masters, "m1").contains(JOINS));
    three_members_are_equal(&masters);
    for name in NAMES {
        masters.kubectl(name).wait_ready(READY).unwrap();
    }

    let [m1, m2] = ["m1", "m2"].map(|name| masters.host(name));
    let clients = ApiClients::start_like_kubectl(Api::new(m1, &[m2, m1])).unwrap();
    the_only_ready_master_keeps_its_member(&masters);
    a_dead_member_is_replaced(&masters);
    let address = a_master_moves(&masters);
    let gap = clients.longest_gap();
    let verified = clients.verify(&[m1, m2], READY).await.unwrap();
    println!(
        "replaced and moved: {} requests served, {} failed, longest gap {gap:.1?}",
        verified.acked,
        verified.failed.len()
    );
    assert!(verified.failed.len() * 5 < verified.acked, "{verified:?}");

    let version = Kubernetes::find().version().unwrap().to_string();
    let plan = ensure_kubeadm(&masters, "m1", &["upgrade", "plan", &version, IGNORE]);
    let output = plan.stdout.split("Cluster version: ").nth(1);
    let output = output.unwrap_or_default().trim_start_matches('v');
    assert!(output.starts_with(&version[1..]), "{}", plan.stdout);
    an_upgrade_writes_what_kubeadm_knows(&masters, &version, &address);
    // kubeadm finds the member at its new address.
    ensure_kubeadm(&masters, "m2", &["reset", "phase", "remove-etcd-member"]);
    assert_eq!(listed(&masters, "name"), ["m1", "m3"]);
}

/// A field of every member.
fn listed(masters: &Masters, field: &str) -> Vec<Value> {
    let list = masters.run_expecting(0, &["member", "list", "-o", "json"]);
    let list: Value = serde_json::from_str(&list.stdout).unwrap();
    list["members"]
        .as_array()
        .unwrap()
        .iter()
        .map(|member| member[field].clone())
        .collect()
}

fn the_only_ready_master_keeps_its_member(masters: &Masters) {
    let kubectl = masters.kubectl("m1");
    // Without a network for pods, a kubelet reports its node as not ready.
    let network = masters.host("m1").path("/etc/cni/net.d/10-pods.conflist");
    let hidden = masters.host("m1").path("/etc/cni/hidden");
    let wait_nodes = |states: [&str; 3]| {
        wait::until("the states of the nodes", READY, || {
            let found = listed(masters, "node");
            anyhow::ensure!(found == states, "{found:?}");
            Ok(())
        })
        .unwrap();
    };
    fs::rename(&network, &hidden).unwrap();
    kubectl.run(&["cordon", "m3"]).unwrap();
    let not_ready = ["wait", "--for=condition=Ready=false", "--timeout=240s"];
    kubectl
        .run(&[&not_ready[..], &["node/m1"]].concat())
        .unwrap();
    wait_nodes(["NotReady", "Ready", "Cordoned"]);
    let refused = masters.run_expecting(3, &["member", "remove", "m2", "--yes"]);
    for words in ["[node-about-to-fail]", "node m3 is Cordoned"] {
        assert!(refused.stderr.contains(words), "{refused:?}");
    }
    // containerd looks for networks when a file is written, not when it is created.
    fs::copy(&hidden, &network).unwrap();
    kubectl.run(&["uncordon", "m3"]).unwrap();
    wait_nodes(["Ready"; 3]);
}

/// Kills a command as each step at m2's apiserver begins. The manifest looks finished after the
/// second kill, but the next run must still do the verification.
fn killed_at_the_apiserver(masters: &Masters, words: &[&str]) {
    for step in [
        "kube-apiserver.yaml",
        "the new apiserver is ready",
        "a write through it",
    ] {
        let mut run = masters.start(words);
        run.wait_for(true, &[step, "m2"]);
        run.kill();
    }
    let finished = masters.run_expecting(0, words);
    let verified = "\n    m2: an object written through it is in etcd";
    assert!(finished.stderr.contains(verified), "{finished:?}");
}

/// The only member that m2's apiserver uses loses its disk.
fn a_dead_member_is_replaced(masters: &Masters) {
    let (m2, before) = (masters.host("m2"), listed(masters, "id"));
    m2.remove_manifest("etcd.yaml").unwrap();
    wait::until_true("the end of etcd", READY, || {
        TcpStream::connect((m2.address(), 2380)).is_err()
    })
    .unwrap();
    fs::remove_dir_all(m2.path("/var/lib/etcd/member")).unwrap();
    killed_at_the_apiserver(masters, &["member", "replace", "m2", "--yes"]);
    assert_ne!(listed(masters, "id")[1], before[1]);
    assert_eq!(masters.servers("m2"), masters.urls(&["m1", "m3"]));
}

/// Returns m2's new address.
fn a_master_moves(masters: &Masters) -> String {
    // m1's apiserver still uses 127.0.0.1, as kubeadm configured it.
    let address = format!("--address={}", masters.host("m1").add_address().unwrap());
    masters.run_expecting(
        0,
        &[
            "member",
            "update",
            "m1",
            &address,
            "--allow-quorum-risk",
            "--dry-run",
        ],
    );

    let address = masters.host("m2").add_address().unwrap().to_string();
    let line = format!("member update m2 --address={address} --allow-quorum-risk --yes");
    killed_at_the_apiserver(masters, &line.split(' ').collect::<Vec<_>>());
    assert!(
        masters
            .servers("m2")
            .starts_with(&format!("https://{address}:2379,"))
    );
    masters
        .kubectl("m2")
        .server(&format!("https://{address}:6443"))
        .wait_ready(READY)
        .unwrap();
    for pod in ["etcd-m2", "kube-apiserver-m2"] {
        let has_it = || {
            mirrored(masters, pod)["metadata"]["annotations"]
                .to_string()
                .contains(&address)
        };
        wait::until_true("the new address in a mirror pod", READY, has_it).unwrap();
    }
    address
}

/// kubeadm rewrites etcd's manifest, which is harmless, and the apiserver's, which then has to be
/// repointed again.
fn an_upgrade_writes_what_kubeadm_knows(masters: &Masters, version: &str, address: &str) {
    let repoint = ["etcd", "repoint", "m2", "--yes"];
    masters.run_expecting(0, &repoint);
    let repointed = masters.manifest("m2");
    let diff = ensure_kubeadm(masters, "m2", &["upgrade", "diff", version]).stdout;
    let line = |sign: &str, servers: &str| format!("{sign}    - --etcd-servers={servers}");
    let local = "https://127.0.0.1:2379";
    assert!(diff.contains(&line("-", &masters.servers("m2"))), "{diff}");
    assert!(diff.contains(&line("+", local)), "{diff}");

    let grown = etcd_manifest(masters, "m2");
    ensure_kubeadm(
        masters,
        "m2",
        &["upgrade", "node", "phase", "control-plane"],
    );
    let upgraded = etcd_manifest(masters, "m2");
    assert!(upgraded != grown && upgraded.contains(JOINS), "{upgraded}");
    assert_eq!(masters.servers("m2"), local);
    three_members_are_equal(masters);
    masters.kubectl("m2").wait_ready(READY).unwrap();
    masters.run_expecting(0, &repoint);
    // kubeadm has moved the apiserver itself as well.
    let old = format!("{}\n", masters.host("m2").address());
    assert_eq!(
        masters.manifest("m2"),
        repointed.replace(&old, &format!("{address}\n"))
    );
}
