//! `kubeadm upgrade` and `kubeadm join` on a cluster that `apply` has created.

use std::fs;

use etcdha_testbed::Host;
use etcdha_testbed::kubernetes::Kubernetes;

use super::bare::{bare, declare, edit, is_complete};
use crate::kubernetes::masters::{ETCD, Masters};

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

/// Prepares bare hosts, so that `apply` creates a cluster of the release before the hosts' own.
pub(super) fn install_previous_release(masters: &Masters, nodes: &[&str]) {
    let new = Kubernetes::find();
    for name in nodes {
        install(masters.host(name), &new.previous());
    }
    pin_etcd_image(masters);
}

/// The hosts have no image of the etcd that their kubeadm would choose.
fn pin_etcd_image(masters: &Masters) {
    let tag = format!(
        "etcd: {{local: {{imageTag: {}-0}}}}\nnetworking:",
        Kubernetes::find().etcd_tag(ETCD).unwrap()
    );
    edit(masters, "kubeadm.yaml", "networking:", &tag);
}

/// Upgrades such a cluster to the hosts' own release, beginning with m1.
pub(super) fn kubeadm_upgrade(masters: &Masters, nodes: &[&str]) {
    let version = Kubernetes::find().version().unwrap().to_string();
    for name in nodes {
        let host = masters.host(name);
        host.check(&["rm", "/usr/local/bin/kubeadm"]).unwrap();
        // The hosts have no CoreDNS, and their pause never exits, so no job of it ends.
        let first = [
            "apply",
            &version,
            "--yes",
            "--ignore-preflight-errors=CreateJob,CoreDNSUnsupportedPlugins,CoreDNSMigration",
        ];
        let part: &[&str] = if *name == "m1" { &first } else { &["node"] };
        host.check(&[&["kubeadm", "upgrade"], part].concat())
            .unwrap();
        host.check(&["sh", "-ec", "rm /etc/systemd/system/kubelet.service.d/old.conf; systemctl daemon-reload; systemctl restart kubelet"])
            .unwrap();
    }
    let rollout = "-n kube-system rollout status daemonset kube-proxy --timeout=240s";
    masters
        .kubectl("m1")
        .run(&Vec::from_iter(rollout.split(' ')))
        .unwrap();
}

/// Puts that release in front of the host's own. kube-proxy stays the same program.
fn install(host: &Host, release: &Kubernetes) {
    for program in ["kubeadm", "kubelet"] {
        host.install(&release.program(program).unwrap()).unwrap();
    }
    let unit = "[Service]\nExecStart=\nExecStart=/usr/local/bin/kubelet $KUBELET_KUBECONFIG_ARGS \
                $KUBELET_CONFIG_ARGS $KUBELET_KUBEADM_ARGS\n";
    host.write("/etc/systemd/system/kubelet.service.d/old.conf", unit)
        .unwrap();
    host.check(&["systemctl", "daemon-reload"]).unwrap();
    let ctr = |args: &[&str]| {
        host.check(&[&["ctr", "-n=k8s.io", "images"], args].concat())
            .unwrap()
            .stdout
    };
    for name in [
        "kube-apiserver",
        "kube-controller-manager",
        "kube-scheduler",
    ] {
        fs::copy(release.image(name).unwrap(), host.path("/root/image.tar")).unwrap();
        ctr(&["import", "/root/image.tar"]);
    }
    let version = format!("--kubernetes-version={}", release.version().unwrap());
    let wanted = host
        .check(&["kubeadm", "config", "images", "list", &version])
        .unwrap()
        .stdout;
    let present = ctr(&["ls", "-q"]);
    for image in wanted.lines().filter(|it| !it.contains("/etcd:")) {
        let (name, tag) = image.rsplit_once('/').unwrap().1.split_once(':').unwrap();
        let find = |text: &str| present.lines().find(|it| it.contains(text));
        let source = find(&format!("{name}:{tag}"))
            .or(find(&format!("/{name}:")))
            .unwrap();
        if source != image {
            ctr(&["tag", source, image]);
        }
    }
}
