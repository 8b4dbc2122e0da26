//! `kubeadm upgrade` and `kubeadm join` on a cluster that `apply` has created.

use std::fs;

use etcdha_testbed::kubernetes::Kubernetes;

use super::{install_previous_release, kubeadm_upgrade, pin_etcd_image};
use crate::three_masters::bare::{bare, declare, is_complete};

const NODES: [&str; 4] = ["m1", "m2", "m3", "w1"];

#[test]
fn kubeadm_upgrades_the_cluster_and_apply_has_nothing_to_do() {
    let (new, masters) = (Kubernetes::find(), &bare(&NODES));
    install_previous_release(masters, &NODES);
    masters.run_expecting(0, &["apply", "--yes"]);
    is_complete(masters, &NODES);
    let old = new.previous().version().unwrap().to_string();
    assert!(masters.manifest("m3").contains(&old));

    kubeadm_upgrade(masters, &NODES);
    masters.wait_proven();
    is_complete(masters, &NODES);
    let version = new.version().unwrap().to_string();
    assert!(masters.manifest("m3").contains(&version));
}

#[test]
fn kubeadm_joins_a_worker_and_a_master_to_a_new_cluster() {
    let masters = &bare(&["m1", "m2", "m3", "m4", "w1"]);
    declare(masters, &NODES[..3], "");
    pin_etcd_image(masters);
    masters.run_expecting(0, &["apply", "--yes"]);
    let m2 = masters.host("m2");
    let print = "key=$(kubeadm init phase upload-certs --upload-certs | tail -n 1)
                 kubeadm token create --print-join-command
                 kubeadm token create --print-join-command --certificate-key $key";
    let commands = m2.check(&["sh", "-ec", print]).unwrap().stdout;
    for (name, join) in ["w1", "m4"].into_iter().zip(commands.lines()) {
        // These hosts have no front end.
        let script = format!(
            "echo {} api.prod.internal >>/etc/hosts; {join}",
            m2.address()
        );
        masters.host(name).check(&["sh", "-ec", &script]).unwrap();
    }
    let wait = "wait --for=create --timeout=120s node/w1 node/m4";
    let wait = Vec::from_iter(wait.split(' '));
    masters.kubectl("m1").run(&wait).unwrap();
    let members = masters.run_expecting(0, &["member", "list"]).stdout;
    assert!(members.contains("m4"), "{members}");
    for name in ["m1", "m2", "m3", "m4"] {
        let etcd = masters
            .host(name)
            .path("/etc/kubernetes/manifests/etcd.yaml");
        assert!(fs::read_to_string(etcd).unwrap().contains("state=existing"));
    }
}

#[test]
fn a_restore_from_before_an_upgrade_keeps_the_running_release() {
    let masters = &bare(&["m1"]);
    install_previous_release(masters, &["m1"]);
    masters.run_expecting(0, &["apply", "--yes"]);
    masters.run_expecting(0, &["snapshot", "save", "before.db"]);
    kubeadm_upgrade(masters, &["m1"]);
    masters.wait_healthy();

    masters.run_expecting(0, &["restore", "before.db", "--replace-running", "--yes"]);
    let new = Kubernetes::find();
    let versions = [new.previous().version(), new.version()];
    let [old, new] = versions.map(|version| version.unwrap().to_string());
    for object in ["configmap/kubeadm-config", "daemonset/kube-proxy"] {
        let get = ["-n", "kube-system", "get", object, "-o", "yaml"];
        let text = masters.kubectl("m1").run(&get).unwrap().stdout;
        assert!(text.contains(&new) && !text.contains(&old), "{text}");
    }
    masters.assert_works();
}
