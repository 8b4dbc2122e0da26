//! kubeadm's own commands on a living cluster that etcdha has grown, with kubelets that have registered
//! their nodes and mirror their pods.
//!
//! What can't run here: `kubeadm join` as a whole, since its phase `kubelet-start` wants a kubelet under
//! systemd; `kubeadm upgrade apply`, since it pulls images with crictl, which Debian 12 does not have, from
//! a registry; and pods with a network of their own. The checks of `kubeadm upgrade plan` that need one are
//! left out.

use std::net::TcpStream;

use etcdha_testbed::kubernetes::{Api, ApiClients, Kubeadm, Kubernetes, KubernetesConfig};
use etcdha_testbed::{Output, wait};
use serde_json::Value;

use super::masters::{ETCD, Masters, READY};
use crate::support::bed;

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

/// The checks of kubeadm that no host here can pass: all nodes ready, a pod of a job on one of
/// them, programs of a whole machine, and a kubelet under systemd.
const UNFIT: &str = "--ignore-preflight-errors=all";

const JOIN: &str = "/etc/kubernetes/join.yaml";

fn kubeadm<'a>(masters: &'a Masters, name: &str) -> Kubeadm<'a> {
    let endpoint = format!("{}:6443", masters.host("m1").address());
    Kubeadm::new(masters.host(name), ETCD)
        .unwrap()
        .endpoint(&endpoint)
}

fn demand(masters: &Masters, name: &str, words: &[&str]) -> Output {
    let output = kubeadm(masters, name).run(words).unwrap();
    assert!(
        output.status.success(),
        "kubeadm {words:?} on {name}: {output:#?}"
    );
    output
}

/// m1 is a master, m2 and m3 have what every master shares, and each a kubelet that registers.
fn registered() -> Masters {
    let masters = Masters::none(bed(NAMES));
    for name in NAMES {
        let own = kubeadm(&masters, name);
        if name != "m1" {
            own.take_authorities(masters.host("m1")).unwrap();
        }
        if name == "m1" {
            own.phase(&["certs", "all"]).unwrap();
        }
        own.phase(&["kubeconfig", "kubelet"]).unwrap();
        // A kubelet that is about to join asks the master that is there.
        let known = masters.host(name).path("/etc/kubernetes/kubelet.conf");
        let text = std::fs::read_to_string(&known).unwrap();
        let address = |name| masters.host(name).address().to_string();
        std::fs::write(known, text.replace(&address(name), &address("m1"))).unwrap();
        own.phase(&["kubeconfig", "admin"]).unwrap();
    }
    let config = KubernetesConfig::new(ETCD).control_plane().registered();
    masters.host("m1").start_kubernetes(config.clone()).unwrap();
    let first = kubeadm(&masters, "m1");
    first.phase(&["kubeconfig", "all"]).unwrap();
    for phase in [["etcd", "local"], ["control-plane", "all"]] {
        first.phase(&phase).unwrap();
    }
    masters.declare("stacked", &[("m1", ""), ("m2", ""), ("m3", "")]);
    masters.kubectl("m1").wait_ready(READY).unwrap();
    for phase in [&["upload-config", "all"][..], &["bootstrap-token"]] {
        first.phase(phase).unwrap();
    }
    // With any network for pods, a kubelet reports its node as ready.
    let networks = masters.host("m2").path("/var/lib/containerd/net.d");
    std::fs::create_dir_all(&networks).unwrap();
    let network = r#"{"cniVersion": "1.0.0", "name": "pods", "type": "loopback"}"#;
    std::fs::write(networks.join("pods.conf"), network).unwrap();
    for name in ["m2", "m3"] {
        masters.host(name).start_kubernetes(config.clone()).unwrap();
    }
    masters
}

/// The mirror pod of a static pod, once the kubelet has made it.
fn mirrored(masters: &Masters, name: &str) -> Value {
    let words = ["pod", name, "--namespace=kube-system"];
    let what = format!("the mirror pod {name}");
    wait::until(&what, READY, || masters.kubectl("m1").get_json(&words)).unwrap()
}

/// What `kubeadm join` reads, with the files of an administrator instead of a token.
fn write_join(masters: &Masters, name: &str) {
    let (host, own) = (masters.host(name), kubeadm(masters, name));
    let text = format!(
        "{}discovery:\n  file: {{kubeConfigPath: /etc/kubernetes/admin.conf}}\n\
         controlPlane:\n  localAPIEndpoint: {{advertiseAddress: {}, bindPort: 6443}}\n\
         nodeRegistration:\n  name: {name}\n  criSocket: {}\n",
        own.head("JoinConfiguration"),
        host.address(),
        own.socket()
    );
    std::fs::write(host.path(JOIN), text).unwrap();
}

/// `kubeadm join` of a control plane, phase by phase, and without etcd.
fn join_control_plane(masters: &Masters, name: &str) {
    write_join(masters, name);
    for phase in [
        ["control-plane-prepare", "certs"],
        ["control-plane-prepare", "kubeconfig"],
        ["control-plane-prepare", "control-plane"],
        ["control-plane-join", "mark-control-plane"],
    ] {
        let words = [&["join", "phase"][..], &phase, &["--config", JOIN]].concat();
        demand(masters, name, &words);
    }
    tell_socket(masters, name);
    for pod in [
        "kube-apiserver",
        "kube-controller-manager",
        "kube-scheduler",
    ] {
        mirrored(masters, &format!("{pod}-{name}"));
    }
    masters.kubectl(name).wait_ready(READY).unwrap();
}

/// What `kubelet-start`, which can't run here, tells the cluster about the node.
fn tell_socket(masters: &Masters, name: &str) {
    let socket = kubeadm(masters, name).socket();
    let socket = format!("kubeadm.alpha.kubernetes.io/cri-socket={socket}");
    let words = ["annotate", "--overwrite", "node", name, &socket];
    masters.kubectl("m1").run(&words).unwrap();
}

/// The members that etcdha and kubeadm added hold the same data.
fn three_members_are_equal(masters: &Masters) {
    let proof = masters.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
    for part in ["Nothing to do", "3 voting members", "HashKV"] {
        assert!(proof.stdout.contains(part), "{}", proof.stdout);
    }
}

fn etcd_manifest(masters: &Masters, name: &str) -> String {
    std::fs::read_to_string(masters.host(name).manifest_path("etcd.yaml")).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn kubeadm_joins_a_master_to_a_grown_cluster_and_upgrades_it() {
    let masters = registered();
    masters.run_expecting(0, &["member", "add", "m2", "--yes", "--allow-two"]);
    let pod = mirrored(&masters, "etcd-m2");
    let advertised = "kubeadm.kubernetes.io/etcd.advertise-client-urls";
    let url = &pod["metadata"]["annotations"][advertised];
    assert_eq!(*url, masters.urls(&["m2"]), "{pod}");
    join_control_plane(&masters, "m2");

    // kubeadm finds both members by their pods, dials them and adds its own.
    write_join(&masters, "m3");
    let etcd = kubeadm(&masters, "m3").etcd_phase();
    for phase in [&["control-plane-prepare", "certs"], etcd] {
        let words = [&["join", "phase"][..], phase, &["--config", JOIN]].concat();
        demand(&masters, "m3", &words);
    }
    let etcd = etcd_manifest(&masters, "m3");
    for name in NAMES {
        let peer = format!("{name}=https://{}:2380", masters.host(name).address());
        assert!(etcd.contains(&peer), "{peer} is not in {etcd}");
    }
    three_members_are_equal(&masters);

    let [m1, m2] = ["m1", "m2"].map(|name| masters.host(name));
    let clients = ApiClients::start_like_kubectl(Api::new(m1, &[m2, m1])).unwrap();
    the_only_ready_master_keeps_its_member(&masters);
    a_dead_member_is_replaced(&masters);
    let address = a_master_moves(&masters);
    let gap = clients.longest_gap();
    let proof = clients.prove(&[m1, m2], READY).await.unwrap();
    println!(
        "replaced and moved: {} requests served, {} failed, longest gap {gap:.1?}",
        proof.acked, proof.failed
    );
    assert!(proof.failed * 5 < proof.acked, "{proof:?}");

    tell_socket(&masters, "m1");
    let version = Kubernetes::find().version().unwrap().to_string();
    let plan = demand(&masters, "m1", &["upgrade", "plan", &version, UNFIT]);
    let told = plan.stdout.split("Cluster version: ").nth(1);
    let told = told.unwrap_or_default().trim_start_matches('v');
    assert!(told.starts_with(&version[1..]), "{}", plan.stdout);
    an_upgrade_writes_what_kubeadm_knows(&masters, &version, &address);
    // kubeadm finds the member at its new address.
    demand(&masters, "m2", &["reset", "phase", "remove-etcd-member"]);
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
    masters.kubectl("m1").run(&["cordon", "m3"]).unwrap();
    assert_eq!(listed(masters, "node"), ["NotReady", "Ready", "Cordoned"]);
    let refused = masters.run_expecting(3, &["member", "remove", "m2", "--yes"]);
    for words in ["[node-about-to-fail]", "node m3 is Cordoned"] {
        assert!(refused.stderr.contains(words), "{refused:?}");
    }
}

/// Kills a command as each step at m2's apiserver begins. Its manifest looks finished after the second kill: the next run has to
/// come to the proof all the same.
fn killed_at_the_apiserver(masters: &Masters, words: &[&str]) {
    for step in [
        "kube-apiserver.yaml",
        "its pod is replaced",
        "a write through it",
    ] {
        let mut run = masters.start(words);
        run.wait_for(true, &[step, "m2"]);
        run.kill();
    }
    let finished = masters.run_expecting(0, words);
    assert!(
        finished.stderr.contains("a write through it"),
        "{finished:?}"
    );
}

/// The member that m2's apiserver asks, and no other, loses its disk.
fn a_dead_member_is_replaced(masters: &Masters) {
    let (m2, before) = (masters.host("m2"), listed(masters, "id"));
    m2.remove_manifest("etcd.yaml").unwrap();
    wait::until_true("the end of etcd", READY, || {
        TcpStream::connect((m2.address(), 2380)).is_err()
    })
    .unwrap();
    std::fs::remove_dir_all(m2.path("/var/lib/etcd/member")).unwrap();
    killed_at_the_apiserver(masters, &["member", "replace", "m2", "--yes"]);
    assert_ne!(listed(masters, "id")[1], before[1]);
    assert_eq!(masters.servers("m2"), masters.urls(&["m1", "m3"]));
}

/// Returns m2's new address.
fn a_master_moves(masters: &Masters) -> String {
    // m1's apiserver still asks 127.0.0.1, as kubeadm wrote it.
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

/// kubeadm writes etcd's manifest anew, which etcd does not mind, and the apiserver's, which has to be
/// repointed again.
fn an_upgrade_writes_what_kubeadm_knows(masters: &Masters, version: &str, address: &str) {
    let repoint = ["apiserver", "repoint", "m2", "--yes"];
    masters.run_expecting(0, &repoint);
    let repointed = masters.manifest("m2");
    let diff = demand(masters, "m2", &["upgrade", "diff", version]).stdout;
    let line = |sign: &str, servers: &str| format!("{sign}    - --etcd-servers={servers}");
    let local = "https://127.0.0.1:2379";
    assert!(diff.contains(&line("-", &masters.servers("m2"))), "{diff}");
    assert!(diff.contains(&line("+", local)), "{diff}");

    let grown = etcd_manifest(masters, "m2");
    demand(
        masters,
        "m2",
        &["upgrade", "node", "phase", "control-plane"],
    );
    assert_ne!(etcd_manifest(masters, "m2"), grown);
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
